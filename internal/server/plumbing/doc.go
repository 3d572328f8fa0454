// Package plumbing gives Tagma's servers and tools the low-level parts of a client.Client.
// They are deprecated for applications, and this is the only package that names them.
package plumbing
