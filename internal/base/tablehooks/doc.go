// Package tablehooks passes the operations on tables that only Tagma's own programs need from package client
// to package plumbing. An exported name in package client would be a promise to applications.
//
// Package client imports this one, so its types are parameters here. Callers use plumbing.Tables, where they are filled in.
package tablehooks
