package main

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/txntext"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) txnCmd() *cobra.Command {
	var interactive bool
	cmd := &cobra.Command{
		Use:   "txn",
		Short: "Run a transaction read from standard input",
		Long: `Txn reads a transaction from standard input in etcdctl's format: comparisons, success
operations and failure operations, one per line. A blank line ends each section,
and any section may be empty. A pipe or terminal is read only up to the third blank
line; in a file, text after that line is an error.

A comparison is value("KEY"), mod("KEY"), create("KEY") or version("KEY"), then
=, !=, < or >, then "OPERAND". An operation is put, get or del with that command's
arguments and flags.

The input is limited to 8 MiB, each section to 128 lines, and keys and values
together to just under 1.5 MiB. The cluster settings max-txn-ops and
max-request-bytes change the last two.`,
		Example: `  tagma txn <<'.'
  mod("greeting") > "0"

  put greeting "hello again"

  put greeting hello
  .`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			parser := txntext.Parser{Op: parseOp, Warn: func(text string) { a.warn(cmd, text) }, ToEOF: isRegularFile(a.in)}
			if interactive {
				parser.Prompt = func(s string) { fmt.Fprintln(a.out, s) }
			}
			op, err := parser.Parse(a.input(cmd.Context()))
			if _, ok := errors.AsType[*advice.Error](err); ok {
				return err
			}
			if err != nil {
				return usage("see `tagma txn --help` for the syntax", "%v", err)
			}
			return a.execute(cmd, op)
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().BoolVarP(&interactive, "interactive", "i", false, "prompt for each section")
	return cmd
}

// isRegularFile reports whether r can be read to its end without waiting for a writer.
func isRegularFile(r io.Reader) bool {
	f, ok := r.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// parseOp reads the words of a line such as: put key "some value".
func parseOp(words []string) (op kv.Op, warnings []string, err error) {
	cmd := &cobra.Command{Use: words[0]}
	var put putFlags
	var get getFlags
	var del delFlags
	flags := cmd.Flags()
	switch words[0] {
	case "put":
		put.bind(flags)
	case "get":
		get.bind(flags)
	case "del":
		del.bind(flags)
	default:
		return nil, nil, fmt.Errorf("%.80q is not put, get or del", words[0])
	}
	if err := cmd.ParseFlags(words[1:]); err != nil {
		return nil, nil, err
	}
	args := flags.Args()
	switch {
	case words[0] == "put" && len(args) == 2:
		op, err = put.op(args[0], []byte(args[1]))
	case words[0] == "get" && (len(args) == 1 || len(args) == 2):
		op, err = get.op(args)
	case words[0] == "del" && (len(args) == 1 || len(args) == 2):
		op, err = del.op(args)
	default:
		err = fmt.Errorf("%s does not take %d arguments", words[0], len(args))
	}
	if err == nil {
		warnings, err = ignoredFlags(cmd, words[1:], args)
	}
	return op, warnings, err
}
