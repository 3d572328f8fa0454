// Package api compares the exported Go API with that of each release, using apidiff.
// It contains only tests.
//
// The files in testdata hold the declarations of each release's public packages. `make golden`
// records them, so the comparison compiles no old source. They are Go source without function
// bodies, because the compiler's export data is readable by only two versions of Go.
package api
