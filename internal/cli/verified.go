package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/kv"
)

// verifiedFlags are the flags of a verified read.
type verifiedFlags struct {
	verified bool
	maxAge   time.Duration
	receipt  string
}

func (v *verifiedFlags) bind(f *pflag.FlagSet) {
	f.BoolVar(&v.verified, "verified", false, "read from the nearest replica and verify its proof; needs no quorum, and may be stale")
	f.DurationVar(&v.maxAge, "max-age", 0, "with --verified, read by quorum unless the proven state is this recent (default: any age)")
	f.StringVar(&v.receipt, "receipt", "", "with --verified, save the result and its proof in this new `file`")
}

func (v *verifiedFlags) check(f *pflag.FlagSet) error {
	switch {
	case !v.verified && (f.Changed("max-age") || f.Changed("receipt")):
		return usage("add --verified", "--max-age and --receipt apply only to verified reads")
	case f.Changed("max-age") && v.maxAge <= 0:
		return usage("use a duration such as 5s, or omit it for any age", "--max-age %v is not positive", v.maxAge)
	case !f.Changed("receipt"):
		return nil
	}
	for _, name := range []string{"keys-only", "count-only", "limit", "min-mod-rev", "max-mod-rev", "min-create-rev", "max-create-rev"} {
		if flag := f.Lookup(name); flag.Value.String() != flag.DefValue {
			return usage("omit it, and make the range as narrow as you need", "a receipt would reveal what --%s leaves out", name)
		}
	}
	return checkNewReceipt(v.receipt)
}

// checkNewReceipt refuses a value of --receipt that cannot become a new file.
func checkNewReceipt(path string) error {
	if path == "" {
		return usage("name a new file", "--receipt is empty")
	}
	if _, err := os.Lstat(path); err == nil {
		return advice.Refuse("name a new file for the receipt", "%s already exists", path)
	}
	_, err := os.Stat(filepath.Dir(path))
	return err
}

// explainLocalReads answers the flags with which users of etcdctl, or of a gateway, ask get for a local read.
// A stale read would gain nothing here, because the first one of each client needs a quorum.
func explainLocalReads(_ *cobra.Command, err error) error {
	unknown, ok := errors.AsType[*pflag.NotExistError](err)
	if !ok || !slices.Contains([]string{"consistency", "stale", "stale-reads", "zone"}, unknown.GetSpecifiedName()) {
		return err
	}
	return usage("omit it for a linearizable read, or give --verified to ask only the nearest replica; "+
		"for reads that stay in a zone, start a gateway there with --stale-reads 5s", "%s", firstLine(err.Error()))
}

// getVerified reads a range with proofs and prints it.
func (a *app) getVerified(ctx context.Context, c *client.Client, op kv.Range, flags verifiedFlags, p *printer) error {
	var whole wholeRange
	o := client.VerifyOptions{MaxAge: flags.maxAge, Receipt: flags.receipt != ""}
	if o.MaxAge == 0 || o.Receipt { // a new client does not know what the previous command wrote
		o.AwaitCheckpoint = 3 * time.Second
	}
	add := whole.add
	if a.table != "" {
		table, err := c.TableVerified(ctx, string(a.table), o)
		if err != nil {
			return a.suggestKeyspace(ctx, err, string(a.table))
		}
		finder := a.itemFinder()
		finder.verify = &o
		items, err := finder.find(ctx, table, &op.Interval)
		if err != nil {
			return err
		}
		op, add = itemPages(items, op, add)
		if c, err = table.Route(op.Interval); err != nil && items != nil {
			return usage("give an item's key or a partition key, or omit --verified", "a verified read of a DynamoDB table covers one partition")
		} else if err != nil {
			return err
		}
	}
	v, err := c.PagesVerified(ctx, op, o, add)
	if err == nil && flags.receipt != "" {
		outcome.Watch(ctx, flags.receipt)
		err = files.WriteFile(flags.receipt, v.Receipt, 0o600)
	}
	if err != nil {
		return err
	}
	if a.format == "json" {
		return writeJSON(a.out, struct {
			jsonRange
			Verification client.Verification `json:"verification"`
		}{jsonRange{&jsonHeader{p.cluster, whole.revision}, jsonPairs(whole.reply.KVs), whole.reply.More, whole.reply.Count}, v})
	}
	for _, s := range v.Skipped {
		a.notice("skipped node %d: %s", s.Node, oneLine(s.Reason))
	}
	source := "read by quorum, because no replica had an acceptable proof"
	if v.Proven {
		source = fmt.Sprintf("verified: revision %d, certified at %s, proof of %d bytes from node %d", v.Revision, v.Time.Format(time.RFC3339), v.ProofBytes, v.Node)
	}
	_, _ = fmt.Fprintln(a.err, source)
	return p.answer(whole.reply, whole.revision)
}
