// Package local has a replica's own heuristics around execution: which requests it takes now, when it wants
// a slot, and what it charges each client for. This is not the cluster's policy, which is replicated.
//
// A [Policy] learns from the exec.Report of each committed slot, and sees the rows only as an exec.ReadOnly. Package
// exec does not import this one. So no result can depend on anything here, replicas need not agree on it, and
// it may change without a protocol version. A restart forgets it. A faulty replica can relay requests past its limits.
//
//   - policy.go applies a report.
//   - accounts.go counts operations, and tells the node of extra work and of limits.
//   - debts.go charges a key for the work that follows its answers.
//   - partpacer.go paces the parts of transactions, and full.go says what a request asks of a full disk.
//   - renewals.go recognises cheap renewals of leases.
//   - duebackoff.go slows a machine whose deadline never clears.
//   - readahead.go warms the caches of a slow disk.
package local
