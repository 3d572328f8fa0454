// Package governance carries out the commands that operators sign. A [Change] previews a
// command against the current directory, refuses one that would harm the cluster, and then
// writes a proposal, or signs, submits and follows it. A [Reviewer] serves the
// operators who receive a proposal. Each command has one entry in entries.go, with its check,
// its impact, its completion test and its next step.
//
// Directories for new keys are created only after the checks have passed, and before the
// command is submitted. While its outcome is unknown, no error advises deleting them.
package governance
