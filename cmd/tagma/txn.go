package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/kv"
)

const maxTxnWords = 64 // of one operation, with its flags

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
			var prompt func(string)
			if interactive {
				prompt = func(s string) { fmt.Fprintln(a.out, s) }
			}
			op, err := parseTxn(a.input(cmd.Context()), prompt, func(text string) { a.warn(cmd, text) }, isRegularFile(a.in))
			if _, ok := errors.AsType[*advice.Error](err); ok {
				return err
			}
			if err != nil {
				return usage("see `tagma txn --help` for the syntax", "%v", err)
			}
			return a.execute(cmd, op, nil)
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	cmd.Flags().BoolVarP(&interactive, "interactive", "i", false, "prompt for each section")
	return cmd
}

// parseTxn reads etcdctl's text form. prompt, if not nil, is told each part,
// and warn, if not nil, of each flag that has no effect.
// With toEOF it reads past the third blank line and rejects any text there.
func parseTxn(in io.Reader, prompt, warn func(string), toEOF bool) (op kv.Txn, err error) {
	lines := input.NewLines(input.Text(input.Limit(in, maxTxnText), nil), maxTxnText)
	number, eof := 0, false
	part := func(title string, each func(line string) error) error {
		if prompt != nil && title != "" {
			prompt(title)
		}
		for count := 1; ; count++ {
			line, err := lines.Next()
			number++
			eof = err == io.EOF
			text := strings.TrimSpace(string(line))
			switch _, large := errors.AsType[input.LimitError](err); {
			case large:
				return advice.Refuse("split the transaction", "the input is %v", err)
			case err != nil && err != io.EOF:
				return err
			case text == "":
				return nil
			case count > kv.TxnOpsCeiling:
				return advice.Refuse("split the transaction", "line %d: %v", number, kv.CodeTooManyOps)
			}
			if bad := each(text); bad != nil {
				if strings.Contains(text, "\r") {
					return fmt.Errorf("line %d contains a carriage return: end lines with LF or CRLF", number)
				}
				return fmt.Errorf("line %d: %.500s", number, bad)
			}
		}
	}
	branch := func(ops *[]kv.Op) func(line string) error {
		return func(line string) error {
			o, warnings, err := parseOp(line)
			if *ops = append(*ops, o); warn != nil && len(warnings) > 0 {
				warn(fmt.Sprintf("line %d: %s", number, strings.Join(warnings, "; ")))
			}
			return err
		}
	}
	err = part("compares:", func(line string) error {
		c, err := parseCompare(line)
		op.Compares = append(op.Compares, c)
		return err
	})
	if err == nil {
		err = part("success requests (get, put, del):", branch(&op.Then))
	}
	if err == nil {
		err = part("failure requests (get, put, del):", branch(&op.Else))
	}
	for toEOF && !eof && err == nil {
		err = part("", func(line string) error {
			return fmt.Errorf("unexpected text %.80q after the third blank line, which ends the transaction", line)
		})
	}
	return op, err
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

var compareTargets = map[string]kv.Target{
	"ver": kv.TargetVersion, "version": kv.TargetVersion, "c": kv.TargetCreate, "create": kv.TargetCreate,
	"m": kv.TargetMod, "mod": kv.TargetMod, "val": kv.TargetValue, "value": kv.TargetValue,
}

var relations = map[string]kv.Relation{"=": kv.Equal, "!=": kv.NotEqual, "<": kv.Less, ">": kv.Greater}

// parseCompare reads a line such as mod("key") > "0".
func parseCompare(line string) (c kv.Compare, err error) {
	name, rest, ok := strings.Cut(line, "(")
	if !ok {
		return c, fmt.Errorf("invalid comparison %.80q: missing (", line)
	}
	if c.Target, ok = compareTargets[strings.TrimSpace(name)]; !ok {
		return c, fmt.Errorf("invalid comparison %.80q: %.80q is not value, mod, create or version", line, strings.TrimSpace(name))
	}
	key, rest, err := quoted(rest)
	if err != nil {
		return c, fmt.Errorf("the key in %.80q: %w", line, err)
	}
	rest, ok = strings.CutPrefix(strings.TrimSpace(rest), ")")
	if !ok {
		return c, fmt.Errorf("%.80q: no ) after the key", line)
	}
	rest = strings.TrimSpace(rest)
	relation := rest[:min(len(rest), strings.IndexFunc(rest+" ", func(r rune) bool { return !strings.ContainsRune("=!<>", r) }))]
	if c.Relation, ok = relations[relation]; !ok {
		return c, fmt.Errorf("%.80q: %.80q is not =, !=, < or >", line, relation)
	}
	operand, rest, err := quoted(rest[len(relation):])
	if err != nil {
		return c, fmt.Errorf("the operand in %.80q: %w", line, err)
	}
	if strings.TrimSpace(rest) != "" {
		return c, fmt.Errorf("%.80q: unexpected trailing text %.80q", line, strings.TrimSpace(rest))
	}
	c.Key = []byte(key)
	if c.Target == kv.TargetValue {
		c.Value = []byte(operand)
		return c, nil
	}
	if c.Number, err = strconv.ParseInt(operand, 10, 64); err != nil {
		return c, fmt.Errorf("%.80q: %.80q is not a number", line, operand)
	}
	return c, nil
}

// quoted takes a Go string literal from the beginning of s.
func quoted(s string) (value, rest string, err error) {
	s = strings.TrimSpace(s)
	literal, err := strconv.QuotedPrefix(s)
	if err != nil || literal[0] == '\'' {
		return "", "", errors.New(`expected a string in "double quotes"`)
	}
	if literal[0] == '"' && !utf8.ValidString(literal) { // Unquote would substitute U+FFFD
		return "", "", errors.New(`the text is not UTF-8: save it as UTF-8, or write bytes as \xfc`)
	}
	value, err = strconv.Unquote(literal)
	return value, s[len(literal):], err
}

// parseOp reads a line such as: put key "some value".
func parseOp(line string) (op kv.Op, warnings []string, err error) {
	words, err := split(line)
	if err != nil {
		return nil, nil, err
	}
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

// split cuts a line into words. "Double" quotes enclose a Go string literal,
// 'single' ones anything as it is.
func split(line string) (words []string, err error) {
	for line = strings.TrimSpace(line); line != ""; line = strings.TrimSpace(line) {
		if len(words) == maxTxnWords {
			return nil, fmt.Errorf("more than %d words: quote a value that contains spaces", maxTxnWords)
		}
		switch line[0] {
		case '"':
			word, rest, err := quoted(line)
			if err != nil {
				return nil, fmt.Errorf("%.80s: %w", line, err)
			}
			words, line = append(words, word), rest
		case '\'':
			end := strings.IndexByte(line[1:], '\'')
			if end < 0 {
				return nil, fmt.Errorf("%.80s: the quote is not closed", line)
			}
			words, line = append(words, line[1:1+end]), line[end+2:]
		default:
			end := strings.IndexAny(line+" ", " \t")
			words, line = append(words, line[:end]), line[end:]
		}
	}
	return words, nil
}
