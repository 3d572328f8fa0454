// Package surface checks that running programs still offer what the release offered to
// scripts: exit codes, JSON fields and their types, HTTP routes, gRPC methods and metric
// names. Additions are allowed. It contains only tests.
package surface
