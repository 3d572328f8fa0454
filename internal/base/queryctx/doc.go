// Package queryctx lets package service tell package client that a read is a query, which
// replicas may run in their workers. It uses the context, so that the client needs no exported name for that.
package queryctx
