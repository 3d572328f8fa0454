package gateway

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Keyspace is one of the keyspaces that a Set serves.
type Keyspace struct {
	Name      string
	Advertise string   // as in Options
	Others    []string // as in Options
}

// Set is the gateways of one process, one for each keyspace, in the order given to NewSet.
// Serve each on listeners of its own, and close each.
type Set []*Gateway

// NewSet makes a gateway for each keyspace. They share the links of o.Client, whose own
// keyspace does not matter, and the limits in o apply to all of them together. Their
// metrics have the label keyspace. It is an error to repeat a name or a URL.
func NewSet(o Options, keyspaces ...Keyspace) (Set, error) {
	if o.Advertise != "" || len(o.Others) > 0 {
		return nil, errors.New("gateway: the keyspaces of a set have their own URLs; set Advertise and Others in each Keyspace")
	}
	if err := checkKeyspaces(keyspaces); err != nil {
		return nil, err
	}
	for _, name := range o.TxnKeyspaces {
		if !slices.ContainsFunc(keyspaces, func(k Keyspace) bool { return k.Name == name }) {
			return nil, fmt.Errorf("gateway: keyspace %q is listed for transactions, but is not served; serve it too, or take it off the list", name)
		}
	}
	p, err := newProcess(o)
	if err != nil {
		return nil, err
	}
	var set Set
	for _, k := range keyspaces {
		own := o
		own.Client, own.Advertise, own.Others = o.Client.Keyspace(k.Name), k.Advertise, k.Others
		g, err := p.newGateway(own, k.Name)
		if err != nil {
			set.Close()
			return nil, err
		}
		set = append(set, g)
	}
	set.link(o.TxnKeyspaces)
	return set, nil
}

// link makes the gateways of some keyspaces each other's partners.
func (s Set) link(keyspaces []string) {
	listed := slices.DeleteFunc(slices.Clone(s), func(g *Gateway) bool { return !slices.Contains(keyspaces, g.keyspace) })
	for _, g := range listed {
		g.partners = map[string]*Gateway{}
		for _, other := range listed {
			if other != g {
				g.partners[other.keyspace] = other
			}
		}
	}
}

func checkKeyspaces(keyspaces []Keyspace) error {
	if len(keyspaces) == 0 {
		return errors.New("gateway: a set needs at least one keyspace")
	}
	names, urls := map[string]bool{}, map[string]string{}
	for _, k := range keyspaces {
		switch {
		case k.Name == "" || len(k.Name) > message.MaxKeyspace || !utf8.ValidString(k.Name) || k.Name == string(pbft.ClusterKeyspace):
			return fmt.Errorf("gateway: cannot serve keyspace %q; use a name of 1 to %d bytes of UTF-8 other than %q", k.Name, message.MaxKeyspace, pbft.ClusterKeyspace)
		case names[k.Name]:
			return fmt.Errorf("gateway: keyspace %q is named twice; name it once and serve it on several listeners", k.Name)
		}
		names[k.Name] = true
		for _, url := range append([]string{k.Advertise}, k.Others...) {
			// A client that follows the member list would end up in the other keyspace.
			if other, taken := urls[url]; taken && other != k.Name && url != "" {
				return fmt.Errorf("gateway: keyspaces %q and %q both advertise %s; give each its own URLs", other, k.Name, url)
			}
			urls[url] = k.Name
		}
	}
	return nil
}

// Close closes all gateways.
func (s Set) Close() {
	for _, g := range s {
		g.Close()
	}
}

// Shutdown is Gateway.Shutdown for all gateways at once.
func (s Set) Shutdown(ctx context.Context) {
	var draining sync.WaitGroup
	for _, g := range s {
		draining.Go(func() { g.Shutdown(ctx) })
	}
	draining.Wait()
}

// Monitor is Gateway.Monitor for the whole set: it has the metrics of all keyspaces, and a
// health check passes if it does for each of them.
func (s Set) Monitor() http.Handler {
	mux := http.NewServeMux()
	var keyspaces []prometheus.Collector
	for _, g := range s {
		keyspaces = append(keyspaces, g.series)
	}
	mux.Handle("GET /metrics", s[0].process.monitorMetrics(keyspaces...))
	handleHealth(mux, s[0].o.TLS, s.health)
	return mux
}

// Ready returns nil if the /readyz of Monitor would succeed, and otherwise the reason.
func (s Set) Ready(ctx context.Context) error {
	if own := s[0].o.TLS; own != nil {
		if err := checkExpiry(own); err != nil {
			return err
		}
	}
	return s.health(ctx, false, false)
}

func (s Set) health(ctx context.Context, serializable, alarms bool) error {
	failures := make([]error, len(s))
	var asking sync.WaitGroup
	for i, g := range s {
		asking.Go(func() {
			if failures[i] = g.health(ctx, serializable, alarms); failures[i] != nil && g.keyspace != "" {
				failures[i] = fmt.Errorf("keyspace %q: %w", g.keyspace, failures[i])
			}
		})
	}
	asking.Wait()
	return errors.Join(failures...)
}
