// Package frontend runs a gateway as `tagma gateway` and `tagma demo` do: it opens the
// addresses of its keyspaces, loads the certificates, serves metrics and drains on shutdown.
//
// A gateway acts with its own client key, and its clients cannot verify its answers. So
// [Open] refuses to serve other hosts without TLS, and without either client certificates
// or a keyspace with authentication. DynamoDB's API needs only TLS, because its requests are
// signed. Errors about an option name its flag.
package frontend
