// Package api compares the exported Go API with the release's, using apidiff.
// It contains only tests.
package api
