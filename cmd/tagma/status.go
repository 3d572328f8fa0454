package main

import (
	"fmt"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/health"
	"github.com/tagma-db/tagma/placement"
)

// statusReport is what status prints with -w json.
type statusReport = health.Report

func (a *app) statusCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the health of each replica",
		Long: `Status asks every replica to execute two reads and to report what it sees,
compares all answers, and checks the evidence in the reports against the
members' keys. It knows nothing else of the cluster. Exit code 4 means that a
replica is not ok.

Verdicts: ok; slow; silent (connected, not responding); down (no connection, or
its WAL is corrupt); lying (with evidence); repairing (fetching the state from
other replicas); unknown (the group as a whole does not answer).

SUPPORTS is the newest protocol version of a node's binary; see tagma upgrade.`,
		Example: `  tagma status
  tagma status -w json | jq '.groups[0].replicas[] | select(.verdict != "ok")'`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.with(func(c *client.Client) error {
				s, err := a.surveyCluster(cmd.Context(), c)
				if err != nil {
					return err
				}
				if err := a.printStatus(c.Genesis(), c.Members(), s); err != nil {
					return err
				}
				for _, g := range s.Groups {
					if !g.Healthy {
						return errBad
					}
				}
				return nil
			})
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	return cmd
}

func (a *app) printStatus(genesis *client.Genesis, m *placement.Configuration, s statusReport) error {
	if a.format == "json" {
		return writeJSON(a.out, s)
	}
	fmt.Fprintf(a.out, "cluster %q %s, epoch %d\n", genesis.Name, genesis.ID(), s.Epoch)
	for _, g := range s.Groups {
		state := "healthy"
		if !g.Healthy {
			state = "NOT HEALTHY"
		}
		fmt.Fprintf(a.out, "group %d: %s; n %d, f %d, view %d, primary %d, stable %d, executed %d; can lose %d more; protocol %s\n",
			g.Group, state, g.N, g.F, g.View, g.Primary, g.Stable, g.Executed, g.CanLose, versionText(g.Protocol))
		w := tabwriter.NewWriter(a.out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "REPLICA\tADDRESS\tROLE\tVERDICT\tLAG\tKEY SINCE\tSUPPORTS\tREASON")
		for _, r := range g.Replicas {
			fmt.Fprintf(w, "%d\t%s\t%s\t%s\t%d\t%.10s\t%s\t%s\n", r.ID, m.Nodes[r.ID].Address, r.Role, r.Verdict, r.Lag, r.KeySince, versionText(r.Supported), r.Reason)
		}
		if err := w.Flush(); err != nil {
			return err
		}
		if g.Advice != "" {
			fmt.Fprintln(a.out, "next:", g.Advice)
		}
	}
	return nil
}
