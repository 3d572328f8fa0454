// Halfrestore begins to restore the keyspace "archive" of a backup as "copy", and gives up after
// the first page. scripts/fixtures.sh builds it with the packages of the release, because a
// signal cannot stop that release's command at a known page.
//
//	halfrestore OPERATOR-DIR BACKUP
package main

import (
	"context"
	"log"
	"os"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/node"
)

func main() {
	r := node.KeyspaceRestore{Backup: os.Args[2], Keyspace: "archive", As: "copy", Progress: func(sent, total int64) {
		if 0 < sent && sent < total {
			os.Exit(0)
		}
	}}
	_, err := node.RestoreKeyspace(context.Background(), client.Options{Dir: os.Args[1], Timeout: time.Minute}, r)
	log.Fatalf("the restore ended before it was interrupted (error: %v)", err)
}
