// Package deploycheck tests the files in deploy/ and the release packages with the
// programs that consume them. Those tests need the build tag deploy and fail if a
// program is missing: see `make check-monitoring check-chart check-release`.
package deploycheck
