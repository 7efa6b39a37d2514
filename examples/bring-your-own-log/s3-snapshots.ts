/** An S3 bucket as the option `snapshots` of `createKafkaLog`. It needs `@aws-sdk/client-s3`. */
// biome-ignore lint/correctness/noUndeclaredDependencies: only the users of this sample install it
import { paginateListObjectsV2, S3 } from "@aws-sdk/client-s3";
import type { KafkaLogOptions } from "tsoracle/logs/kafka";

/** Without these limits, silent requests would keep the client's sockets indefinitely. */
const TIMEOUTS = { connectionTimeout: 5_000, socketTimeout: 30_000 };

/**
 * @param folder a name without a final slash, which only this topic uses
 * @param settings the options of the S3 client, such as `region`
 */
export function storeInS3(
  bucket: string,
  folder: string,
  settings: object,
): KafkaLogOptions["snapshots"] {
  const client = new S3({ requestHandler: TIMEOUTS, ...settings });
  const prefix = `${folder}/`;
  const locate = (name: string) => ({ Bucket: bucket, Key: prefix + name });
  return {
    write: (name, bytes) => client.putObject({ ...locate(name), Body: bytes }),
    async read(name) {
      const { Body } = await client.getObject(locate(name));
      if (Body === undefined) throw new Error(`the object ${prefix}${name} has no body`);
      return Body.transformToByteArray();
    },
    async list() {
      const names: string[] = [];
      const query = { Bucket: bucket, Prefix: prefix, Delimiter: "/" };
      for await (const { Contents = [] } of paginateListObjectsV2({ client }, query)) {
        for (const { Key = "" } of Contents) names.push(Key.slice(prefix.length));
      }
      return names;
    },
    remove: (name) => client.deleteObject(locate(name)),
  };
}
