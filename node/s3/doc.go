// Package s3 lets package node keep backups in S3 or a compatible store. Import it for its effect:
//
//	import _ "github.com/tagma-db/tagma/node/s3"
//
// A backup's location may then be s3://BUCKET/PREFIX. The endpoint, region and credentials come from
// AWS's environment variables and files; docs/reference/backups.md#s3 lists them. Whatever a
// released build has accepted there works, as internal/test/compat/awscases checks.
//
// The store must be strongly consistent and support conditional puts. It is not trusted: the size
// of every response and the wait for it are bounded.
package s3
