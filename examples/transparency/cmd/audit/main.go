// Audit appends the lines of its input to a transparency log, and checks the proof of each:
//
//	audit log seen.txt < go.sum
//
// The first argument is a client's directory. The second is a file in which it keeps the newest tree that it
// has seen. It fails if the log no longer extends that tree. Without input, it only checks that.
package main

import (
	"context"
	"log"
	"os"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: audit CLIENT-DIR TREE-FILE < RECORDS")
	}
	if err := run(context.Background(), os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}
