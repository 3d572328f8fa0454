// Package s3 lets package node keep backups in S3 or a compatible store. Import it for its effect:
//
//	import _ "github.com/tagma-db/tagma/node/s3"
//
// A backup's location may then be s3://BUCKET/PREFIX. The endpoint, region and credentials come from
// AWS's environment variables and files; docs/reference/backups.md#s3 lists them.
//
// # Differences from AWS's tools
//
// The SDK's package config reads the settings and chooses one source of credentials, with these changes:
//
//   - The role of an instance or a container is used only with AWS_EC2_METADATA_DISABLED=false (credentials.go).
//     For a store other than AWS, no key or token goes to AWS's STS by default.
//   - A command fails where the SDK would go on to another identity: with only one of the two keys in variables,
//     with a missing profile in AWS_DEFAULT_PROFILE, and with a file that cannot be read.
//   - A profile's own credentials take precedence over AWS_WEB_IDENTITY_TOKEN_FILE. A role may not have mfa_serial.
//   - use_fips_endpoint and use_dualstack_endpoint apply if no endpoint is set. Below "s3 =", only addressing_style,
//     use_accelerate_endpoint and use_dualstack_endpoint have an effect, and others such as max_bandwidth cause a warning.
//   - A credential_process runs with sh for up to 10 minutes. If there is no shell, it is split at spaces.
//   - A file with a byte order mark, in UTF-16 or with CR line ends is converted, in a temporary file that only its owner can read.
//   - At most 4 MiB are read of each file and of a credential_process, and 16 MiB of a service's answer.
//   - Uploads are checked with Content-MD5, whatever request_checksum_calculation says, because every store knows it.
//   - max_attempts and retry_mode have no effect. Failed requests are retried for 13 s, and stalled ones for 1 to 17 minutes, depending on the
//     size of the upload. A backup that has begun to write waits 10 minutes for a store that does not answer (outage.go).
//
// # The lock
//
// A command that writes to a series holds the object LOCK, and renews it every 4 s. It expires after 20 s, or at once
// for a later command on the same host. A command that loses it fails, and harms no finished backup. It relies on conditional puts:
//
//   - If the store refuses If-None-Match, no backup is possible; the operator can back up to a directory, and copy that.
//   - If it refuses only If-Match, the commands warn, and the LOCK of a killed one must be deleted by hand.
//   - If it ignores both, the commands warn, and must never run on one series at once.
//   - If it matches If-Match only without quotes, as some versions of Ceph RGW do, they work. Only a mock of that is tested.
//
// A versioned bucket is recognised by its objects' version IDs, or with the optional permission s3:GetBucketVersioning.
// No version is ever deleted, so Object Lock needs no setting. Each renewal of the lock, and each ledger, leaves a small version.
//
// The store must be strongly consistent and support conditional puts. It is not trusted: the size
// of every response and the wait for it are bounded.
package s3
