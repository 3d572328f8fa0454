package cli

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) receiptCmd() *cobra.Command {
	var genesis, anchor string
	var named []string
	verify := &cobra.Command{
		Use:   "verify FILE",
		Short: "Check a receipt offline and print what it proves",
		Long: `Verify checks a receipt from tagma get or tagma history against the cluster's genesis.
It needs no key and no network, and works after the cluster's members have changed.
It prints the client key that wrote each version; a receipt has no names, so give those with --name.
A receipt from before a migration or a recovery is checked against the earlier genesis
in the directory predecessors beside it. Get the genesis from a source that you trust.
The exit code is 4 if the receipt is invalid.

The keys of any earlier membership can forge a receipt, and a warning says if one of them
tolerated fewer faults. With --anchor, such keys and former owners prove nothing. If the
genesis is in a client directory, the receipt must also agree with the history there.`,
		Example: `  tagma receipt verify greeting.json --genesis genesis.json
  tagma receipt verify greeting.json --genesis genesis.json --anchor anchor.json -w json
  tagma receipt verify greeting.json --genesis genesis.json --name ash=3b6a27bcceb6a42d62a3a8d02a6f0d73653215771de243a63ac048a18b59da29`,
		Args: args(1, 1, "a receipt file"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("anchor") && anchor == "" {
				return errEmptyAnchor
			}
			names, err := parseWriterNames(named)
			if err != nil {
				return err
			}
			return a.verifyReceipt(args[0], genesis, anchor, names)
		},
	}
	verify.Flags().StringVar(&anchor, "anchor", "", "accept only receipts made after this `file` from tagma receipt anchor")
	verify.Flags().StringVar(&genesis, "genesis", "", "the cluster's genesis `file` (default: the one in --dir)")
	verify.Flags().StringArrayVar(&named, "name", nil, "print a client key with a name that you know for it, as `NAME=KEY`; may be repeated")
	verify.Flags().StringVar(&a.dir, "dir", defaultDir, "the cluster's `directory`, or its client directory")
	cmd := &cobra.Command{
		Use:   "receipt",
		Short: "Check receipts, which prove a read to a third party",
		Example: `  tagma get greeting --verified --max-age 1s --receipt greeting.json
  tagma receipt verify greeting.json --genesis genesis.json`,
		Args: args(0, 0, "the subcommand verify or anchor"),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(verify, a.receiptAnchorCmd())
	return cmd
}

func (a *app) receiptAnchorCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "anchor FILE",
		Short: "Write a trust anchor, against which retired keys cannot forge receipts",
		Long: `Anchor records the cluster's current membership and directory version in a new file.
Give it to verifiers in the same trusted way as the genesis. With tagma receipt verify
--anchor, they accept only receipts that were made afterwards. Write a new anchor after
you have resized the groups or replaced nodes.`,
		Example: "  tagma receipt anchor anchor.json",
		Args:    args(1, 1, "a new file"),
		RunE: func(cmd *cobra.Command, given []string) error {
			return a.withConn("", func(conn *admin.Conn) error { return a.writeAnchor(cmd.Context(), conn, given[0]) })
		},
	}
	a.adminFlags(cmd, client.DefaultTimeout)
	return cmd
}

func (a *app) writeAnchor(ctx context.Context, conn *admin.Conn, path string) error {
	s, err := conn.Directory(ctx)
	if err != nil {
		return err
	}
	members := s.Groups[0].Seats.Members
	cluster, digest := conn.Genesis().ID(), members.Digest()
	anchor := client.TrustAnchor{Cluster: hex.EncodeToString(cluster[:]), DirectoryVersion: s.Version, Epoch: members.Epoch, Members: hex.EncodeToString(digest[:])}
	outcome.Watch(ctx, path)
	if err := files.WriteFile(path, anchor.Encode(), 0o644); err != nil {
		return advice.Wrap(err, "name a new file for the anchor", "%v", err)
	}
	if slices.ContainsFunc(s.LiveGroups(), (*directory.Group).Resizing) {
		a.notice("a change of members is under way; write another anchor when `tagma group ls` shows none")
	}
	return a.tell(struct {
		Format int                `json:"format"`
		File   string             `json:"file"`
		Anchor client.TrustAnchor `json:"anchor"`
	}{1, path, anchor}, "wrote %s: directory version %d, epoch %d of group 0", path, s.Version, members.Epoch)
}

// earlierIssuer returns the genesis that a receipt names, with its path, if that is a predecessor whose files are beside
// the given one. Otherwise it returns nil. Each genesis names its predecessor by digest, so those files need no trust.
// An anchor, which may be nil, rules out every cluster but its own.
func earlierIssuer(receipt []byte, g *client.Genesis, path string, anchor *client.TrustAnchor) (*client.Genesis, string) {
	var named struct{ Cluster string }
	if json.Unmarshal(receipt, &named) != nil || anchor != nil && anchor.Cluster != named.Cluster { // the check of the receipt says why
		return nil, ""
	}
	lineage := files.ReadLineage(g, filepath.Dir(path))
	for _, earlier := range lineage[1:] {
		if id := earlier.ID(); named.Cluster == hex.EncodeToString(id[:]) && slices.Contains(lineage.Clusters(), id) {
			return earlier, filepath.Join(files.PredecessorDir(filepath.Dir(path), id), files.GenesisFile)
		}
	}
	return nil, ""
}

func readAnchor(path string) (*client.TrustAnchor, error) {
	text, err := input.ReadText(path, 2*client.MaxTrustAnchor)
	if err != nil {
		return nil, err
	}
	anchor, err := client.DecodeTrustAnchor(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return anchor, nil
}

// givenAnchor returns the trust anchor that a command's --anchor names, or nil without that flag.
func givenAnchor(cmd *cobra.Command) (*client.TrustAnchor, error) {
	switch flag := cmd.Flags().Lookup("anchor"); {
	case flag.Value.String() != "":
		return readAnchor(flag.Value.String())
	case flag.Changed:
		return nil, errEmptyAnchor
	}
	return nil, nil
}

var errEmptyAnchor = usage("name a file from `tagma receipt anchor`", "--anchor is empty")

const tableReceiptWarning = "this proves the contents of one keyspace, not that a table routes these keys to it; it is no proof that a key is absent from a table"

type receiptVerdict struct {
	Valid            bool            `json:"valid"`
	Error            string          `json:"error,omitempty"`
	Warning          string          `json:"warning,omitempty"` // Warnings, joined
	Warnings         []string        `json:"warnings,omitempty"`
	DirectoryVersion uint64          `json:"directory_version,omitempty"`
	Receipt          *client.Receipt `json:"receipt,omitempty"`
	// ClientNames has what --name has said, by key. The receipt does not prove it.
	ClientNames map[string]string `json:"client_names,omitempty"`
}

func (a *app) verifyReceipt(path, genesis, anchor string, names writerNames) error {
	text, err := input.ReadText(path, 2*client.MaxReceipt) // UTF-16 doubles the size
	if err != nil {
		return err
	}
	if genesis == "" {
		dir, err := files.FindClient(a.dir)
		if operator := filepath.Join(a.dir, "operator"); err != nil && files.Exists(operator, files.GenesisFile) {
			dir, err = operator, nil // a migration writes no client directory
		}
		if err != nil {
			return advice.Wrap(err, "name the cluster's genesis.json with --genesis", "there is no genesis in %s", a.dir)
		}
		genesis = filepath.Join(dir, client.GenesisFile)
	}
	g, err := files.ReadGenesis(genesis)
	if err != nil {
		return err
	}
	var o client.ReceiptOptions
	if anchor != "" {
		if o.Anchor, err = readAnchor(anchor); err != nil {
			return err
		}
	}
	if earlier, at := earlierIssuer(text, g, genesis, o.Anchor); earlier != nil {
		a.notice("the receipt is from before a migration or a recovery, so it is checked against %s", at)
		g, genesis = earlier, at
	}
	if o.Epochs, err = files.ReadEpochs(filepath.Dir(genesis), g); err != nil { // its mode is stricter than the genesis's
		_ = printLine(a.err, "warning: the receipt is not compared with the history beside the genesis: %v", err) // there is nowhere to report a failure
	}
	verdict := receiptVerdict{ClientNames: names.byText()}
	verdict.Receipt, err = client.VerifyReceiptWith(g, text, o)
	switch {
	case errors.Is(err, client.ErrInvalidReceipt):
		verdict.Error = path + ": " + err.Error()
	case err != nil:
		return err
	case verdict.Receipt.Range == nil && verdict.Receipt.History == nil:
		return advice.Refuse("check it with client.VerifyReceipt and the cluster's state machine", "%s is not the receipt of a key, a range or a history", path)
	default:
		verdict.Valid, verdict.Warnings, verdict.DirectoryVersion = true, verdict.Receipt.Warnings, verdict.Receipt.DirectoryVersion
		if verdict.Receipt.InTable() && verdict.Receipt.Table == nil {
			verdict.Warnings = append(verdict.Warnings, tableReceiptWarning)
		}
		verdict.Warning = strings.Join(verdict.Warnings, ". ")
	}
	if a.format == "json" {
		err = writeJSON(a.out, verdict)
	} else {
		_, err = io.WriteString(a.out, verdict.text(g.Name, names))
	}
	return judged(verdict.Valid, err)
}

// text quotes every key and value, because the receipt's author may have chosen them.
func (v receiptVerdict) text(cluster string, names writerNames) string {
	if !v.Valid {
		return v.Error + "\n"
	}
	var b strings.Builder
	r := v.Receipt
	fmt.Fprintf(&b, "valid: cluster %q, keyspace %q, revision %d, certified at %s by group %d in epoch %d\n", cluster, r.Keyspace, r.Revision, r.Time.Format(time.RFC3339), r.Group, r.Epoch)
	if t := r.Table; t != nil {
		fmt.Fprintf(&b, "table %q of keyspace %q, as of %s: only its shard %s holds these keys\n", t.Name, t.Keyspace, t.Time.Format(time.RFC3339), t.Shard)
	}
	for _, warning := range v.Warnings {
		fmt.Fprintf(&b, "warning: %s\n", warning)
	}
	if h := r.History; h != nil {
		fmt.Fprintf(&b, "history of key %q:\n%s%s", h.Key, names.versionLines(h.Versions), historyBounds(h, len(h.Versions)))
		return b.String()
	}
	op := *r.Range
	fmt.Fprintf(&b, "%s: %d found\n", describeRange(op), r.Reply.Count)
	for i, p := range r.Reply.KVs {
		if fmt.Fprintf(&b, "%q", p.Key); !op.KeysOnly {
			fmt.Fprintf(&b, " = %q", p.Value)
		}
		fmt.Fprintf(&b, " (modified at revision %d, %s)\n", p.Mod, names.describe(r.Writers[i], false))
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
