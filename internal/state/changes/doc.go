// Package changes is the contract between the key-value machine and the subscriptions of a replica
// (package subscription). The machine tells an [Observer] of each change while it executes a committed
// batch, and a [Source] answers what only the machine knows: who may read which keys, and what
// has happened before. Package events presents the event log of a custom machine as a [RowSource].
//
// Nothing here may affect a result, a row or the cost of a batch, because replicas have
// different subscribers [I4].
package changes
