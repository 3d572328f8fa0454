// Package recovercmd is `tagma recover` and `tagma recover quorum`: their flags, their plans
// and their text. The tagma command and package recovercli both run it, so that a program with
// its own machine has the same commands. `tagma restore` shares the flags that describe a new cluster.
//
// It declares no node destroyed, and accepts no loss, unless the operator has said so.
package recovercmd
