// Package consumer reads a DynamoDB stream in the ways that real consumers do, for the gateway's tests and the
// workloads of package apps. It uses only the API of Streams, and leaves the judging of records to its caller.
//
// Every [Kind] reads a shard only after its parent, and until it gives no further iterator. It commits each page
// together with its position, so it must get each record exactly once. The kinds differ in how they find shards, and
// where they begin.
package consumer
