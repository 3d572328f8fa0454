// Command tagma is the one binary: it makes clusters, runs their nodes, and
// is their command-line client. docs/reference/cli.md lists the commands,
// flags and exit codes that scripts rely on. Package internal/cli implements them.
package main

import "github.com/tagma-db/tagma/internal/cli"

func main() { cli.Main(nil) }
