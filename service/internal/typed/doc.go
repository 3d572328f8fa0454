// Package typed encodes the Go values of package service: [Value] as deterministic CBOR, and [Key]
// as bytes that sort as the values do. Both encodings are replicated, so they never change;
// docs/adr/0028-service-formats.md defines them.
//
// No method of a user's type takes part, so the bytes follow from the type's fields alone.
package typed
