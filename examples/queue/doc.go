// Package queue is a replicated job queue. Workers claim jobs for a limited time, and a fencing token
// keeps a worker whose claim has timed out from finishing the job. Version 2 lets a worker release a
// job, and drops a job after too many attempts.
//
// docs/guides/own-state-machine.md explains it, and cmd/queue is its program.
package queue
