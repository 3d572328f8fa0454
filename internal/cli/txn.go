package cli

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/txnparts"
	"github.com/tagma-db/tagma/internal/pbft/message"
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

A transaction may span the routes of a table, and several keyspaces and tables. Any
line, also a comparison, may end with --keyspace, --table and --user. A line with
--keyspace alone addresses that keyspace itself, and one with --table alone a table
of the command's keyspace. All lines of one keyspace or table need the same user.
Such a transaction is atomic too, but names only single keys without leases, in at
most 256 keyspaces and shards, and reports no revision. If it keeps conflicting with
others, it does nothing and exits with code 1.

The input is limited to 8 MiB, each section to 128 lines, and keys and values
together to just under 1.5 MiB. A shard of a table accepts 5,120 lines and
3,200 KiB. The cluster settings max-txn-ops and max-request-bytes change all
of these but the first.`,
		Example: `  tagma txn <<'.'
  mod("greeting") > "0"

  put greeting "hello again"

  put greeting hello
  .

  tagma txn --table accounts <<'.'
  value("ann") = "100"
  value("bob") = "20"
  create("transfer/17") = "0" --keyspace audit

  put ann 70
  put bob 50
  put transfer/17 "ann bob 30" --keyspace audit
  .`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			lines := newTxnLines(txnparts.Store{Keyspace: a.keyspace, Table: string(a.table)}, a.user)
			parser := txntext.Parser{Op: lines.parseOp, Compare: lines.parseCompare, Warn: func(text string) { a.warn(cmd, text) }, ToEOF: isRegularFile(a.in)}
			if interactive {
				parser.Prompt = func(s string) { fmt.Fprintln(a.out, s) }
			}
			txn, err := parser.Parse(a.input(cmd.Context()))
			if _, ok := errors.AsType[*advice.Error](err); ok {
				return err
			}
			if err != nil {
				return usage("see `tagma txn --help` for the syntax", "%v", err)
			}
			if len(txn.Parts) == 0 {
				return a.execute(cmd, kv.Txn{})
			}
			return a.with(func(c *client.Client) error { return a.runParts(cmd, c, &txn, lines.users) })
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().BoolVarP(&interactive, "interactive", "i", false, "prompt for each section")
	return cmd
}

// runParts runs a transaction of at least one part, and prints its reply.
func (a *app) runParts(cmd *cobra.Command, c *client.Client, txn *txnparts.Txn, users map[txnparts.Store]string) error {
	ctx := cmd.Context()
	var parts []client.Part
	for _, p := range txn.Parts {
		keyspace := c.Keyspace(p.Store.Keyspace).As(users[p.Store])
		s, err := openStore(ctx, keyspace, p.Store.Table, a.raw)
		if err != nil {
			return err
		}
		if err := a.itemFinder().refuseRows(ctx, s, p.Store, p.Op); err != nil {
			return err
		}
		if len(txn.Parts) == 1 {
			result, err := s.ExecuteAll(ctx, p.Op, nil)
			if err != nil {
				return err
			}
			return a.printer(keyspace.Config().Cluster).answer(result.Reply, result.Revision)
		}
		parts = append(parts, s.Part(p.Op))
	}
	replies, err := c.Transact(ctx, parts...)
	if err != nil {
		return err
	}
	return a.printer(c.Config().Cluster).answer(txn.Merge(replies), 0)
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

// txnLines interprets the words in the lines of a transaction.
type txnLines struct {
	store txnparts.Store            // of the command
	user  string                    // of the command
	users map[txnparts.Store]string // of the lines so far; the parser bounds their stores
}

func newTxnLines(store txnparts.Store, user string) *txnLines {
	return &txnLines{store, user, map[txnparts.Store]string{}}
}

// parseFlags adds the flags that every line has to cmd, and parses words.
func (l *txnLines) parseFlags(cmd *cobra.Command, words []string) (txntext.Flags, error) {
	var named txnparts.Store
	f := cmd.Flags()
	f.StringVar(&named.Keyspace, "keyspace", "", "")
	f.Var((*tableFlag)(&named.Table), "table", "")
	user := f.String("user", l.user, "")
	if err := cmd.ParseFlags(words); err != nil {
		return txntext.Flags{}, err
	}
	if n := len(named.Keyspace); f.Changed("keyspace") && (n < 1 || n > message.MaxKeyspace) {
		return txntext.Flags{}, fmt.Errorf("a keyspace's name has 1 to %d bytes, not %d", message.MaxKeyspace, n)
	}
	if f.Changed("user") {
		if err := noPassword(*user, logInFirst); err != nil {
			return txntext.Flags{}, err
		}
	}
	flags := txntext.Flags{Store: named.Within(l.store)}
	if earlier, ok := l.users[flags.Store]; ok && earlier != *user {
		return flags, fmt.Errorf("%v has user %.80q here and %.80q on an earlier line: give all its lines the same --user", flags.Store, *user, earlier)
	}
	l.users[flags.Store] = *user
	return flags, nil
}

// parseCompare reads the words after a comparison, such as: --table accounts.
func (l *txnLines) parseCompare(words []string) (txntext.Flags, error) {
	cmd := &cobra.Command{Use: "compare"}
	flags, err := l.parseFlags(cmd, words)
	if err != nil {
		return flags, err
	} else if rest := cmd.Flags().Args(); len(rest) > 0 {
		return flags, fmt.Errorf("unexpected trailing text %.80q after the comparison", rest[0])
	}
	flags.Warnings, err = ignoredFlags(cmd, words, nil)
	return flags, err
}

// parseOp reads the words of a line such as: put key "some value".
func (l *txnLines) parseOp(words []string) (op kv.Op, line txntext.Flags, err error) {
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
		return nil, line, fmt.Errorf("%.80q is not put, get or del", words[0])
	}
	if line, err = l.parseFlags(cmd, words[1:]); err != nil {
		return nil, line, err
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
		line.Warnings, err = ignoredFlags(cmd, words[1:], args)
	}
	return op, line, err
}
