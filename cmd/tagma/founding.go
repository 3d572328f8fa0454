package main

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/directory"
)

// foundingFlags are the options of a new cluster that init and demo share.
type foundingFlags struct {
	settings []string
}

func (o *foundingFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&o.settings, "set", nil, "`NAME=VALUE` of a cluster parameter, as for tagma config set; may be repeated")
}

// apply writes the options into a genesis that has its nodes.
func (o *foundingFlags) apply(g *client.Genesis) error {
	for _, text := range o.settings {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			return usage("write NAME=VALUE, such as view-timeout=2s", "--set %q has no value", text)
		}
		if err := new(directory.Settings).Set(name, value); err != nil {
			return usage("see `tagma config set --help`", "--set: %v", err)
		}
		if g.Settings == nil {
			g.Settings = map[string]string{}
		}
		g.Settings[name] = value
	}
	return nil
}
