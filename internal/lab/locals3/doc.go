// Package locals3 serves S3 on loopback for tests and campaigns, from memory or in front of a real
// server, and makes chosen requests fail.
package locals3
