//go:build !linux

package node

import "github.com/tagma-db/tagma/internal/cluster/control"

// processUsage has no figures, because their units differ between systems.
func processUsage() control.Usage { return control.Usage{} }
