// Package fdlimit divides the file descriptors of a process among its nodes, stores, links and
// listeners, so that accepted connections cannot take those that the others need.
//
// Each part has an Account. It reserves what it cannot do without, and borrows the rest for as long
// as the limit allows. A new reservation has the borrowers close connections. A quarter of the limit
// is set aside for sstables, whose number no part knows in advance, and for the program's other files.
package fdlimit
