// Package spool passes a log on without waiting for its reader, so that a node or gateway
// keeps serving when nobody reads its standard error.
package spool
