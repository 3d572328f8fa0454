// Package codec describes a value's canonical encoding once, for both directions.
// A type lists its fields in a Code method; Encode and Decode run that list over
// package wire, so the two cannot drift apart. Every variable-length field has a
// bound, and decoding copies what it keeps.
package codec
