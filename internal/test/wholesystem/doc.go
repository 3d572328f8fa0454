// Package wholesystem is the campaign of `make whole-system`. It runs real nodes, TLS, the Go client and
// the gateway in virtual time, under the applications of internal/lab/apps, which judge what they see.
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
// A new feature adds an entry to apps.All, or to changes in plan.go.
//
// # What a seed draws
//
//   - The cluster has one to three groups on four to six nodes, and mostly a liar. Some have six or nine nodes in three
//     zones, of which two in turn lose power, packets or disks while every workload must go on.
//   - Some or all nodes lose power, mostly in the middle of a sync. Meanwhile links are cut, slowed and reset.
//   - Every run has keys and watches through the Go client and etcd's API, and transactions across groups. It draws
//     each other application on its own. A third of the seeds have DynamoDB's, through three gateways.
//   - Nodes are replaced, added and drained. Groups grow, a keyspace moves, a key is revoked,
//     and backups are restored.
//
// The faults last for 30 s, and each check of the fourth phase may fail for 90 s.
// No correct node may log an error, and no goroutine may remain.
//
// # What is left out
//
// Connections are queues in memory, and the WAL and the stores are on storage.CrashFS. Computing and syncing take no
// virtual time, so a run shows neither overload nor a slow disk. A node's key, its other small files and backups are on
// the real disk, where no power loss affects them. Key rotation and the recovery of lost groups use the real disk for
// the WAL too, and are left out. A paused gateway is only cut off from its callers; mix stops its process.
package wholesystem
