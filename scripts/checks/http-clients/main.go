// Calls every operation through the generated Go client. The arguments are a URL and a token.
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"reflect"
	"time"

	tso "github.com/GIT_USER_ID/GIT_REPO_ID"
)

func main() {
	config := tso.NewConfiguration()
	config.Servers = tso.ServerConfigurations{{URL: os.Args[1]}}
	api := tso.NewAPIClient(config).DefaultAPI
	ctx := context.WithValue(context.Background(), tso.ContextAccessToken, os.Args[2])

	stamp := must(api.TakeTimestamps(ctx).Execute())
	check(stamp.PhysicalMs > 1<<40, stamp)
	frontier := must(api.ReadFrontier(ctx).Execute())
	check(frontier.PhysicalMs > 1<<40, frontier)

	key := "go//é +/"
	body := tso.TakeNumbersRequest{}
	body.SetClaim("a")
	body.SetFirst("9007199254740993")
	body.SetSince(time.Now())
	first := must(api.TakeNumbers(ctx, key).TakeNumbersRequest(body).Execute())
	check(first.Key == key && first.Start == "9007199254740993" && !first.Known, first)
	again := must(api.TakeNumbers(ctx, key).IdempotencyKey("a").Execute())
	check(again.Start == first.Start && again.Known, again)
	sequence := must(api.ReadSequence(ctx, key).Execute())
	check(sequence.Next == "9007199254740994", sequence)

	free := tso.AcquireExclusiveLeaseRequest{Holder: "go", TtlMs: 60000, HolderEpoch: &stamp.Timestamp}
	lease := must(api.AcquireExclusiveLease(ctx).AcquireExclusiveLeaseRequest(free).Execute())
	renewed := must(api.RenewLease(ctx, lease.Id).Execute())
	check(renewed.ExpiresAtMs > stamp.PhysicalMs, renewed)
	_, err := api.ReleaseLease(ctx, lease.Id).Execute()
	check(err == nil, err)
	_, _, err = api.RenewLease(ctx, lease.Id).Execute()
	check(err.(*tso.GenericOpenAPIError).Model().(tso.Problem).Code == "TSO_LEASE_LOST", err)
	takeover := tso.AcquireLeaseRequest{Holder: "go-2", HolderEpoch: tso.PtrString("1"), TtlMs: 60000}
	must(api.AcquireLease(ctx).AcquireLeaseRequest(takeover).Execute())

	// The application's command and queries.
	order := map[string]any{"order": "go é", "cents": map[string]any{"$bigint": "9007199254740993"}}
	issue := api.CallLedgerIssue(ctx).CallRequest(tso.CallRequest{Input: order})
	invoice := must(issue.Execute()).Result
	check(reflect.DeepEqual(invoice.(map[string]any)["cents"], order["cents"]), invoice)
	found := must(api.CallLedgerFind(ctx).CallRequest(tso.CallRequest{Input: "go é"}).Execute())
	check(reflect.DeepEqual(found.Result, invoice), found)
	missing := must(api.CallLedgerFind(ctx).CallRequest(tso.CallRequest{Input: ""}).Execute())
	check(missing.Result == nil, missing)
	count := must(api.CallLedgerCount(ctx).Execute())
	check(count.Result.(float64) >= 1, count)
	_, _, err = issue.Execute()
	refusal := err.(*tso.GenericOpenAPIError).Model().(tso.Problem).Refusal
	check(refusal.GetCode() == "issued" && reflect.DeepEqual(refusal.Data, invoice), refusal)

	// This response has fields that the client does not know.
	must(api.DescribeApi(ctx).Execute())
}

func must[T any](value T, _ *http.Response, err error) T {
	check(err == nil, err)
	return value
}

func check(holds bool, value any) {
	if !holds {
		panic(fmt.Sprintf("unexpected: %+v", value))
	}
}
