package cli

import (
	"context"
	"errors"
	"net"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/tool/admin"
	"github.com/tagma-db/tagma/internal/tool/console"
)

const defaultConsole = "127.0.0.1:7380"

// consoleFlags are the flags of console.
type consoleFlags struct {
	login bool
	tls   tlsFlags
	logs  logFlags
}

func (a *app) consoleCmd() *cobra.Command {
	var flags consoleFlags
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve a read-only web console until Ctrl-C",
		Long: `Console shows nodes, groups, load, moves, events, backups, evidence and keys in a
browser. It is a client that compares the replicas' answers, and it can read only what
the client key in --dir and --user may read. With an operator's key it shows everything
but the stored keys.

By default it listens on loopback, and serves only those who have the URL that it prints.
The token in that URL is new for each start.

Any other address needs TLS and --login. The users of --keyspace then log in
with their passwords and see the keys that they may read. Those with the role console or
root also see the cluster, and keep those views for an hour if the keyspace loses its
quorum. With --login the console makes no receipts, because their proofs reveal
neighbouring keys. A user who may read only some keys must enter a prefix of them.`,
		Example: `  tagma console --dir shop
  tagma console --dir shop --user alice --listen 127.0.0.1:8080
  tagma console --dir viewer --keyspace ops --listen :7380 --login --cert console.pem --cert-key console.key`,
		Args: args(0, 0, "no arguments"),
		RunE: func(cmd *cobra.Command, _ []string) error { return a.serveConsole(cmd, flags) },
	}
	a.clusterFlags(cmd, client.DefaultTimeout)
	f := cmd.Flags()
	f.String("listen", defaultConsole, "`address` of the web console, on loopback unless it has TLS and --login; a free port is used if the default is busy")
	f.BoolVar(&flags.login, "login", false, "show nothing until a user of --keyspace logs in; needs --cert and --cert-key")
	flags.tls.bind(f, "", "--listen")
	flags.logs.bind(f)
	return cmd
}

func (a *app) serveConsole(cmd *cobra.Command, flags consoleFlags) error {
	log, flush, err := a.openLog(flags.logs)
	if err != nil {
		return err
	}
	defer flush()
	o := console.Options{Client: a.routing.apply(client.Options{Dir: a.dir, Keyspace: a.keyspace, Timeout: a.timeout}), User: a.user, Login: flags.login, Log: log}
	certificates, err := flags.tls.open()
	o.TLS = certificates.Config()
	switch {
	case err != nil:
		return err
	case o.Login && o.TLS == nil:
		return usage("add --cert and --cert-key", "--login needs TLS, because browsers send it passwords")
	case o.Login && o.User != "":
		return usage("leave out --user", "with --login, each browser reads as the user who has logged in there")
	}
	l, err := listenConsole(cmd, "listen", o)
	if err != nil {
		return err
	}
	if err := a.checkConsole(cmd.Context(), &o); err != nil {
		return errors.Join(err, l.Close())
	}
	link, stop := console.Serve(l, o)
	defer stop()
	if err := a.tell(map[string]any{"format": 1, "url": link}, "console: %s\nready", link); err != nil {
		return err
	}
	defer certificates.Watch(log)()
	<-cmd.Context().Done()
	return nil
}

// checkConsole completes the options for the kind of key in --dir. It opens a connection once,
// to report bad flags here and not in the browser.
func (a *app) checkConsole(ctx context.Context, o *console.Options) error {
	switch lacksClient := a.keys("").LacksClient(); {
	case o.Login && lacksClient:
		return usage("give the console a key of its own, from `tagma client add`", "--login needs a client key, and %s has none", a.dir)
	case lacksClient:
		a.reportDataFlags()
		o.Client.Dir, o.NoData = a.keys("").ConnectionDir(), true
		return a.withConn("", func(*admin.Conn) error { return nil })
	}
	return a.withAnyMachine(func(*client.Client) error { return o.CheckLogin(ctx) })
}

func consoleFlag(cmd *cobra.Command, name string) {
	cmd.Flags().String(name, defaultConsole, "loopback `address` of the web console; a free port is used if the default is busy")
}

// listenConsole binds the address in a flag.
func listenConsole(cmd *cobra.Command, name string, o console.Options) (net.Listener, error) {
	flag := cmd.Flags().Lookup(name)
	l, err := o.Listen(flag.Value.String())
	switch {
	case err == nil:
		return l, nil
	case !flag.Changed:
		return o.Listen("127.0.0.1:0")
	case errors.Is(err, console.ErrAddress):
		return nil, usage("use an address such as "+defaultConsole+", or `tagma console --login --cert FILE --cert-key FILE` for other hosts", "--%s %s: %v", name, flag.Value, err)
	}
	return nil, advice.Refuse(advice.ForListen(err, "--"+name), "%v", err)
}
