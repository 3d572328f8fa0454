// Package campaign makes the runs of `tagma sim` and adds them up. It has the goroutines,
// clocks and files that package sim, being deterministic, must do without.
//
// The report's trace depends only on the seeds and the options, not on the order in which
// the workers finish.
package campaign
