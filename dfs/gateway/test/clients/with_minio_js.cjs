// MinIO's SDK for JavaScript.  It reads each text of an answer that looks like a number as one.
const assert = require("node:assert/strict");
const fs = require("node:fs");
const { Readable } = require("node:stream");
const { buffer } = require("node:stream/consumers");
const { Client } = require("minio");

const url = new URL(process.env.AWS_ENDPOINT_URL);
const bucket = process.env.BUCKET.replace("_", "-");
const s3 = new Client({
  endPoint: url.hostname,
  port: Number(url.port),
  useSSL: url.protocol === "https:",
  region: process.env.AWS_REGION,
  accessKey: process.env.AWS_ACCESS_KEY_ID,
  secretKey: process.env.AWS_SECRET_ACCESS_KEY,
  partSize: 5 << 20,
});
const read = async (key, options) => buffer(await s3.getObject(bucket, key, options));

async function main() {
  await s3.makeBucket(bucket);
  await s3.setBucketTagging(bucket, { team: "web" });
  assert.deepEqual(await s3.getBucketTagging(bucket), [{ Key: "team", Value: "web" }]);

  await s3.fPutObject(bucket, "large", "tree/large");
  assert.ok((await read("large")).equals(fs.readFileSync("tree/large")));

  // A stream of unknown length goes in parts.  Whether the number of its upload has only decimal digits is chance, so
  // the id is checked too.
  await s3.putObject(bucket, "stream", Readable.from([Buffer.from("hello")]));
  assert.equal(String(await read("stream")), "hello");
  const uploadId = await s3.initiateNewMultipartUpload(bucket, "open", {});
  assert.match(uploadId, /^[g-z]/);
  assert.equal(await s3.findUploadId(bucket, "open"), uploadId);
  await s3.removeIncompleteUpload(bucket, "open");

  await s3.setBucketVersioning(bucket, { Status: "Enabled" });
  const { versionId } = await s3.putObject(bucket, "note", "first");
  await s3.putObject(bucket, "note", "second");
  assert.equal(String(await read("note", { versionId })), "first");
  const versions = await s3.listObjects(bucket, "", true, { IncludeVersion: true }).toArray();
  await s3.removeObjects(bucket, versions.map(({ name, versionId }) => ({ name, versionId })));
  await s3.removeBucket(bucket);
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
