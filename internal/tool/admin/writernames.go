package admin

import "github.com/tagma-db/tagma/kv"

// WriterNames is KnownClients as a map from each key to its name.
func (c *Conn) WriterNames() map[kv.WriterKey]string {
	names := map[kv.WriterKey]string{}
	for _, x := range c.KnownClients() {
		names[kv.WriterKey(x.Key)] = x.Name
	}
	return names
}
