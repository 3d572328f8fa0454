// Package sigv4 verifies AWS Signature Version 4 in a request's Authorization header.
//
// [Parse] needs only the headers, so a server can refuse an unknown or stale request before it reads the body.
// [Key.Verify] then checks the signature, which covers the body, the host, the time and the operation.
// A request can be replayed within the window, and answers are not signed: only TLS protects against either.
//
// Source: AWS Identity and Access Management User Guide, "Create a signed AWS API request". AWS's own signer
// cannot stand in for this package, because it leaves out some headers that other clients sign.
package sigv4
