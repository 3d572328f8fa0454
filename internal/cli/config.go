package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/host"
	"github.com/tagma-db/tagma/internal/pbft/message"
	"github.com/tagma-db/tagma/internal/session"
	"github.com/tagma-db/tagma/internal/tool/campaign"
	"github.com/tagma-db/tagma/internal/tool/records"
	"github.com/tagma-db/tagma/internal/tool/txntext"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/kv"
)

func (a *app) configCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "config",
		Short: "List, set and explain the parameters of a cluster, or check its directories",
		Args:  noSubcommand("run `tagma config explain` or `tagma config check DIR`", "config "),
		RunE:  func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(a.explainCmd(), a.configCheckCmd(), a.configSetCmd(), a.configLsCmd())
	return cmd
}

func (a *app) explainCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain",
		Short: "Print every limit and parameter, with what it does",
		Long: `Explain prints the built-in limits and the parameters in the genesis file of --dir.
If there is no cluster in --dir, it prints the defaults.`,
		Example: "  tagma config explain --dir shop",
		Args:    args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			params, source := client.DefaultGenesisParams(), "a new cluster"
			folder, err := files.FindClient(a.dir)
			switch {
			case err == nil:
				g, err := client.ReadGenesis(filepath.Join(folder, client.GenesisFile))
				if err != nil {
					return err
				}
				params, source = g.Params, folder
			case !errors.Is(err, fs.ErrNotExist) || cmd.Flags().Changed("dir"):
				return err
			}
			return a.printSettings(settings(params), source)
		},
	}
	cmd.Flags().StringVar(&a.dir, "dir", defaultDir, "the cluster's `directory`")
	return cmd
}

// setting is one parameter or limit.
type setting struct {
	Name    string `json:"name"`
	Value   string `json:"value"`
	Genesis bool   `json:"genesis"` // stands in the genesis; else built in
	Meaning string `json:"meaning"`
}

func (a *app) printSettings(all []setting, source string) error {
	var text listing
	text.line("parameters of %s\t\t", source)
	for _, s := range all {
		where := ""
		if !s.Genesis {
			where = "built in; "
		}
		text.line("%s\t%s\t%s%s", s.Name, s.Value, where, s.Meaning)
	}
	return a.printListing(&text, map[string]any{"format": 1, "source": source, "settings": all})
}

// settings is what config explain prints.
func settings(p client.GenesisParams) []setting {
	number := func(n int) string { return strconv.Itoa(n) }
	ticks := func(n int) string {
		return fmt.Sprintf("%d (%v)", n, time.Duration(n)*time.Duration(p.TickMillis)*time.Millisecond)
	}
	millis := func(n int64) string { return (time.Duration(n) * time.Millisecond).String() }
	c, s := session.ClientDefaults(), host.DefaultSessions()
	clientTicks := func(n message.Ticks) string {
		return (time.Duration(n) * files.TickMillis * time.Millisecond).String()
	}
	return []setting{
		{"tick_ms", number(p.TickMillis), true, "length of a tick"},
		{"view_timeout_ticks", ticks(p.ViewTimeoutTicks), true, "time without progress on a request before a view change"},
		{"view_timeout_max_ticks", ticks(p.ViewMaxTicks), true, "upper limit of the view-change timeout's back-off"},
		{"window_slots", number(p.WindowSlots), true, "W: maximum slots (batches) in flight"},
		{"checkpoint_interval_slots", number(p.IntervalSlots), true, "K: maximum slots between checkpoints; one is also due after 2 s"},
		{"checkpoint_interval_bytes", input.Size(p.IntervalBytes), true, "request bytes that trigger a checkpoint"},
		{"log_slots", number(p.LogSlots), true, "L: slots kept above the stable checkpoint"},
		{"batch_bytes", input.Size(p.BatchBytes), true, "maximum batch size; a larger request gets its own batch"},
		{"batch_requests", number(p.BatchRequests), true, "maximum requests per batch"},
		{"quiet_ticks", ticks(p.QuietTicks), true, "idle time before the last slot is checkpointed"},
		{"status_min_ticks", ticks(p.StatusMinTicks), true, "initial interval between status messages"},
		{"status_max_ticks", ticks(p.StatusMaxTicks), true, "maximum interval between status messages"},
		{"time_bound_ms", millis(p.TimeBoundMillis), true, "maximum clock skew between a batch's timestamp and a replica"},
		{"pending_requests", number(p.PendingRequests), true, "P: maximum pending requests per replica"},
		{"pending_bytes", input.Size(p.PendingBytes), true, "maximum pending bytes per replica"},
		{"client_pending_requests", number(p.ClientRequests), true, "maximum pending requests per client"},
		{"client_pending_bytes", input.Size(p.ClientBytes), true, "maximum pending bytes per client"},
		{"key", input.Size(kv.MaxKey), false, "longest key"},
		{"operation", input.Size(message.MaxOperation), false, "largest operation, value included"},
		{"transaction", number(kv.MaxTxnOps), false, "operations in a branch of a transaction"},
		{"answer", input.Size(kv.MaxPayload), false, "maximum key-value data per response; larger ranges are paginated"},
		{"request", fmt.Sprintf("%s, %d", input.Size(message.RequestCeiling), message.MaxOperations), false, "maximum bytes and operations per signed request"},
		{"frame", input.Size(transport.MaxFrame), false, "largest message"},
		{"session_expiry", millis(s.Expiry), false, "idle time before a session expires"},
		{"session_window", number(int(s.Window)), false, "maximum unacknowledged requests per session"},
		{"session_bytes", input.Size(int(s.Bytes)), false, "sessions and their results per client and keyspace"},
		{"session_results", input.Size(int(s.Cached)), false, "cached results per session"},
		{"client_flight", fmt.Sprintf("%d, %s", c.InFlight, input.Size(c.InFlightSize)), false, "maximum requests and bytes in flight per client"},
		{"client_retry", clientTicks(c.Retry) + " to " + clientTicks(c.RetryMax), false, "client retransmission interval, with exponential back-off"},
		{"client_timeout", client.DefaultTimeout.String(), false, "default of --timeout"},
		{"load_record", input.Size(records.MaxRecord), false, "largest input record for load"},
		{"txn_input", input.Size(txntext.MaxText), false, "largest input for txn"},
		{"password", input.Size(passwordLimit - 1), false, "longest password"},
		{"certificate_file", input.Size(files.MaxCertificate), false, "largest TLS certificate, key or CA file"},
		{"evidence_file", input.Size(message.MaxEvidence), false, "largest evidence file"},
		{"replay_file", input.Size(campaign.MaxReplayFile), false, "largest file for sim --replay"},
		{"log_segment", input.Size(files.WALSegmentBytes), false, "size of a WAL segment, preallocated and recycled"},
	}
}

func (a *app) configCheckCmd() *cobra.Command {
	return &cobra.Command{
		Use:   "check DIR",
		Short: "Check a cluster's, node's or client's directory without changing it",
		Long: `Check validates the keys, file permissions, genesis and FORMAT file of a directory
and of the node and client directories in it, and checks that all belong to one
cluster. It exits with code 4 if it finds a problem.`,
		Example: "  tagma config check shop\n  tagma config check shop/node-0",
		Args:    args(1, 1, "a directory"),
		RunE: func(_ *cobra.Command, args []string) error {
			found, err := files.Check(args[0])
			if err != nil {
				return err
			}
			bad := false
			for _, f := range found {
				bad = bad || f.Problem != ""
			}
			if a.format == "json" {
				err = writeJSON(a.out, map[string]any{"format": 1, "ok": !bad, "folders": found})
			} else {
				for _, f := range found {
					text := "ok: " + f.What
					if f.Problem != "" {
						text = "BAD: " + oneLine(f.Problem)
					}
					fmt.Fprintf(a.out, "%s: %s\n", escapeName(f.Folder), escapeName(text))
				}
			}
			return judged(!bad, err)
		},
	}
}
