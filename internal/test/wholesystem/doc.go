// Package wholesystem is the campaign of `make whole-system`. It runs real nodes, TLS, the Go client and
// the gateway in virtual time, and judges what applications see with the checkers of internal/lab/model.
//
// A run has four phases:
//
//  1. The seed draws a plan: the cluster, its liar, the workloads, the faults and the operator's changes.
//  2. The workloads create their data.
//  3. Workloads, faults and changes run side by side. Any call may fail, but no answer may be false.
//  4. The faults heal. Every workload must work again and find its data, every change must finish,
//     and every correct node must catch up without being accused.
//
// The seed fixes the plan, but not the order of goroutines. A failure may thus need several runs to
// recur, so it keeps the history of its calls and the logs of its nodes.
//
// A new feature adds an entry to workloads or to changes, in plan.go.
package wholesystem
