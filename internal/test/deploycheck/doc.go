// Package deploycheck tests the files in deploy/ and the release packages with the
// programs that consume them. Those tests need the build tag deploy and fail if a
// program is missing: see `make check-monitoring check-chart check-release`.
//
// check-release runs make package, make release and go install in a clone without tags, and then the demo from the
// packages, the archive and the installed binary. lintian must find no error or warning, and a purge must keep all data.
// check-chart checks the values of this chart and of the released ones, and that each node of three zones is bound to its zone.
// check-monitoring tests the alert rules, also with the labels of the ServiceMonitors. It then runs Prometheus against
// a cluster with faults, and requires data from every query of the dashboard.
package deploycheck
