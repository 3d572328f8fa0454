package main

import (
	"errors"
	"net"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/console"
)

const defaultConsole = "127.0.0.1:7380"

func (a *app) consoleCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve a read-only web console until Ctrl-C",
		Long: `Console shows nodes, groups, load, moves, evidence and keys in a browser. It is a
client that compares the replicas' answers, and it can read only what the client
key in --dir and --user may read. With an operator's key it shows everything but
the stored keys.

It has no login, so it listens only on loopback, where every user of this host can
reach it. From another host, use an SSH tunnel.`,
		Example: "  tagma console --dir shop\n  tagma console --dir shop --user alice --listen 127.0.0.1:8080",
		Args:    args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := listenConsole(cmd, "listen")
			if err != nil {
				return err
			}
			options, err := a.consoleOptions()
			if err != nil {
				return errors.Join(err, l.Close())
			}
			defer console.Serve(l, options)()
			if err := a.tell(map[string]any{"format": 1, "url": console.URL(l)}, "console: %s\nready", console.URL(l)); err != nil {
				return err
			}
			<-cmd.Context().Done()
			return nil
		},
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	consoleFlag(cmd, "listen")
	return cmd
}

// consoleOptions opens a connection once, to report bad flags here and not in the browser.
func (a *app) consoleOptions() (console.Options, error) {
	o := console.Options{Client: a.routing.apply(client.Options{Dir: a.dir, Keyspace: a.keyspace, Timeout: a.timeout}), User: a.user}
	if !a.keys("").LacksClient() {
		return o, a.with(func(*client.Client) error { return nil })
	}
	a.reportDataFlags()
	o.Client.Dir, o.NoData = a.keys("").ConnectionDir(), true
	return o, a.withConn("", func(*admin.Conn) error { return nil })
}

func consoleFlag(cmd *cobra.Command, name string) {
	cmd.Flags().String(name, defaultConsole, "loopback `address` of the web console; a free port is used if the default is busy")
}

// listenConsole binds the address in a consoleFlag.
func listenConsole(cmd *cobra.Command, name string) (net.Listener, error) {
	flag := cmd.Flags().Lookup(name)
	l, err := console.Listen(flag.Value.String())
	switch {
	case err == nil:
		return l, nil
	case !flag.Changed:
		return console.Listen("127.0.0.1:0")
	case errors.Is(err, console.ErrAddress):
		return nil, usage("use an address such as "+defaultConsole+", and an SSH tunnel from other hosts", "--%s %s: %v", name, flag.Value, err)
	}
	return nil, advice.Refuse("choose another port with --"+name, "%v", err)
}
