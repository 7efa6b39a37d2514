import java.time.OffsetDateTime;
import java.util.Map;
import org.openapitools.client.ApiClient;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.DefaultApi;
import org.openapitools.client.model.*;

/** Calls every operation through the generated Java client. The arguments are a URL and a token. */
public class Check {
  public static void main(String[] args) throws Exception {
    var client = new ApiClient().setBasePath(args[0]);
    client.setBearerToken(args[1]);
    var api = new DefaultApi(client);

    var stamp = api.takeTimestamps(null);
    assert stamp.getPhysicalMs() > 1L << 40 : stamp;
    var frontier = api.readFrontier();
    assert frontier.getPhysicalMs() > 1L << 40 : frontier;

    var key = "java//\u00e9 +/";
    var body = new TakeNumbersRequest().claim("a").first("9007199254740993");
    var first = api.takeNumbers(key, null, body.since(OffsetDateTime.now()));
    assert first.getKey().equals(key) && first.getStart().equals("9007199254740993") : first;
    var again = api.takeNumbers(key, "a", null);
    assert again.getStart().equals(first.getStart()) && again.getKnown() : again;
    var sequence = api.readSequence(key);
    assert sequence.getNext().equals("9007199254740994") : sequence;

    var free = new AcquireExclusiveLeaseRequest().holder("java").ttlMs(60000L);
    var lease = api.acquireExclusiveLease(free.holderEpoch(stamp.getTimestamp()));
    var renewed = api.renewLease(lease.getId());
    assert renewed.getExpiresAtMs() > stamp.getPhysicalMs() : renewed;
    api.releaseLease(lease.getId());
    try {
      throw new AssertionError(api.renewLease(lease.getId()));
    } catch (ApiException error) {
      assert Problem.fromJson(error.getResponseBody()).getCode().equals("TSO_LEASE_LOST") : error;
    }
    api.acquireLease(new AcquireLeaseRequest().holder("java-2").holderEpoch("1").ttlMs(60000L));

    // The application's command and queries.
    var order = Map.of("order", "java \u00e9", "cents", Map.of("$bigint", "9007199254740993"));
    var issue = new CallRequest().input(order);
    var invoice = (Map<?, ?>) api.callLedgerIssue("java", issue).getResult();
    assert api.callLedgerIssue("java", issue).getResult().equals(invoice) : invoice;
    assert invoice.get("cents").equals(order.get("cents")) : invoice;
    var found = api.callLedgerFind(null, new CallRequest().input("java \u00e9"));
    assert found.getResult().equals(invoice) : found;
    var missing = api.callLedgerFind(null, new CallRequest().input(""));
    assert missing.getResult() == null : missing;
    var count = api.callLedgerCount(null, null);
    assert ((Number) count.getResult()).intValue() >= 1 : count;
    try {
      throw new AssertionError(api.callLedgerIssue(null, issue));
    } catch (ApiException error) {
      var refusal = Problem.fromJson(error.getResponseBody()).getRefusal();
      assert refusal.getCode().equals("issued") && refusal.getData().equals(invoice) : refusal;
    }

    // This response has fields that the client does not know.
    api.describeApi();
  }
}
