// Package dynamo serves DynamoDB's API on Tagma's tables, for package gateway. Its clients cannot verify
// its answers, so they must trust it.
//
// This package checks and answers requests. Below it, store reads and writes through package client, schema has the
// layout of the rows, expr the expressions, attr the values, sigv4 the signatures, and apierr the errors.
//
// An access key stands for a Tagma client key that the gateway holds, and each has its own store.Store. The
// replicas enforce that key's rights, and know nothing of its secret.
//
// SDKs repeat a request after status 500 and after a ThrottlingException. Only the first leaves open whether a write has taken
// effect, or will: every other error means that it never does. The exception is BatchWriteItem, whose writes are independent.
//
// The manual lists the differences from DynamoDB. Source: Amazon DynamoDB API Reference, version 2012-08-10.
package dynamo
