// Package monitorhttp runs the unauthenticated HTTP servers for metrics and health
// checks. It bounds connections, header sizes and waiting times, so that their
// clients cannot exhaust the file descriptors or memory of a node or gateway.
package monitorhttp
