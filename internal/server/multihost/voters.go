package multihost

import (
	"slices"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// voters are the members of one configuration that have said the same thing, each once.
type voters []auth.PublicKey

// add counts a key if it is a member's. It drops former members, or successive liars could add up.
func (v *voters) add(cfg *message.Config, key auth.PublicKey) {
	if slices.Contains(cfg.Members, key) && !slices.Contains(*v, key) {
		former := func(old auth.PublicKey) bool { return !slices.Contains(cfg.Members, old) }
		*v = append(slices.DeleteFunc(*v, former), key)
	}
}
