package main

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/clusterdir"
	"github.com/tagma-db/tagma/internal/input"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) receiptCmd() *cobra.Command {
	var genesis string
	verify := &cobra.Command{
		Use:   "verify FILE",
		Short: "Check a receipt offline and print what it proves",
		Long: `Verify checks a file from tagma get --verified --receipt against the cluster's genesis.
It needs no key and no network, and works after the cluster's members have changed.
Get the genesis from a source that you trust. The exit code is 4 if the receipt is invalid.`,
		Example: `  tagma receipt verify greeting.json --genesis genesis.json
  tagma receipt verify greeting.json -w json`,
		Args: args(1, 1, "a receipt file"),
		RunE: func(_ *cobra.Command, args []string) error { return a.verifyReceipt(args[0], genesis) },
	}
	verify.Flags().StringVar(&genesis, "genesis", "", "the cluster's genesis `file` (default: the one in --dir)")
	verify.Flags().StringVar(&a.dir, "dir", defaultDir, "the cluster's `directory`, or its client directory")
	cmd := &cobra.Command{
		Use:   "receipt",
		Short: "Check receipts, which prove a read to a third party",
		Example: `  tagma get greeting --verified --max-age 1s --receipt greeting.json
  tagma receipt verify greeting.json --genesis genesis.json`,
		Args: args(0, 0, "the subcommand verify"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(verify)
	return cmd
}

const tableReceiptWarning = "this proves the contents of one keyspace, not that a table routes these keys to it; it is no proof that a key is absent from a table"

type receiptVerdict struct {
	Valid   bool            `json:"valid"`
	Error   string          `json:"error,omitempty"`
	Warning string          `json:"warning,omitempty"`
	Receipt *client.Receipt `json:"receipt,omitempty"`
}

func (a *app) verifyReceipt(path, genesis string) error {
	text, err := input.ReadText(path, 2*client.MaxReceipt) // UTF-16 doubles the size
	if err != nil {
		return err
	}
	if genesis == "" {
		dir, err := clusterdir.FindClient(a.dir)
		if err != nil {
			return &failure{cause: "there is no genesis in " + a.dir, next: "name the cluster's genesis.json with --genesis", err: err}
		}
		genesis = filepath.Join(dir, client.GenesisFile)
	}
	g, err := clusterdir.ReadGenesis(genesis)
	if err != nil {
		return err
	}
	var verdict receiptVerdict
	verdict.Receipt, err = client.VerifyReceipt(g, text, nil)
	switch {
	case errors.Is(err, client.ErrInvalidReceipt):
		verdict.Error = path + ": " + err.Error()
	case err != nil:
		return err
	case verdict.Receipt.Range == nil:
		return &failure{cause: path + " is not the receipt of a key or range", next: "check it with client.VerifyReceipt and the cluster's state machine"}
	default:
		verdict.Valid = true
		if verdict.Receipt.InTable() {
			verdict.Warning = tableReceiptWarning
		}
	}
	if a.format == "json" {
		err = writeJSON(a.out, verdict)
	} else {
		_, err = io.WriteString(a.out, verdict.text(g.Name))
	}
	if err == nil && !verdict.Valid {
		return errBad
	}
	return err
}

// text quotes every key and value, because the receipt's author may have chosen them.
func (v receiptVerdict) text(cluster string) string {
	if !v.Valid {
		return v.Error + "\n"
	}
	var b strings.Builder
	r, op := v.Receipt, *v.Receipt.Range
	fmt.Fprintf(&b, "valid: cluster %q, keyspace %q, revision %d, certified at %s by group %d in epoch %d\n", cluster, r.Keyspace, r.Revision, r.Time.Format(time.RFC3339), r.Group, r.Epoch)
	if v.Warning != "" {
		fmt.Fprintf(&b, "warning: %s\n", v.Warning)
	}
	fmt.Fprintf(&b, "%s: %d found\n", describeRange(op), r.Reply.Count)
	for _, p := range r.Reply.KVs {
		if fmt.Fprintf(&b, "%q", p.Key); !op.KeysOnly {
			fmt.Fprintf(&b, " = %q", p.Value)
		}
		fmt.Fprintf(&b, " (modified at revision %d)\n", p.Mod)
	}
	if omitted := r.Reply.Count - int64(len(r.Reply.KVs)); omitted > 0 {
		fmt.Fprintf(&b, "the read's limit or filters omit %d; see -w json\n", omitted)
	}
	return b.String()
}

func describeRange(op kv.Range) (text string) {
	switch string(op.End) {
	case "":
		text = fmt.Sprintf("key %q", op.Key)
	case "\x00":
		text = fmt.Sprintf("keys from %q", op.Key)
	default:
		text = fmt.Sprintf("keys in [%q, %q)", op.Key, op.End)
	}
	if op.Revision > 0 {
		text += fmt.Sprint(" as of revision ", op.Revision)
	}
	return text
}
