// Manpages writes a manual page for each command of tagma into a directory; see scripts/man.sh.
// SOURCE_DATE_EPOCH sets their date.
package main

import (
	"log"
	"os"

	"github.com/spf13/cobra/doc"

	"github.com/tagma-db/tagma/internal/cli"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: manpages DIR")
	}
	root := cli.Commands()
	root.InitDefaultCompletionCmd()
	root.Long += "\n\nThe manual is in /usr/share/doc/tagma/docs."
	toMarkdown(root)
	if err := doc.GenManTree(root, &doc.GenManHeader{Section: "1", Source: "Tagma"}, os.Args[1]); err != nil {
		log.Fatal(err)
	}
}
