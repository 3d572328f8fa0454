// Package demo supervises the local cluster of `tagma demo`. It runs one process for each
// node, from the binary of the calling program, and serves a gateway and a console beside
// them. [ReadFile] and [NodePID] let other commands find those processes.
//
// It touches only a cluster that was made as a demo, and deletes no file that is not that
// cluster's. One goroutine owns the processes; the console's buttons are sent to it.
package demo
