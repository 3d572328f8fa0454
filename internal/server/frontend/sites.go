package frontend

import (
	"log/slog"
	"regexp"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// site is a keyspace with its addresses.
type site struct {
	keyspace    string
	flag, given string // the first flag that names it, without and with its value
	endpoints   []endpoint
	advertise   []string // this gateway's URL first
	listeners   listeners
	remote      bool // other hosts can connect, perhaps through a proxy
}

// kubernetesService matches a URL at SERVICE.NAMESPACE.svc, which stands for all gateways behind
// that Service. The name of a single pod has one more label in front.
var kubernetesService = regexp.MustCompile(`^https?://[^./]+\.[^./]+\.svc([.:/]|$)`)

// warnIfAlone warns of a member list that would tie clients on other hosts to this gateway. Gateways
// do not discover each other, because a client trusts every one that the list names.
func (s *site) warnIfAlone(log *slog.Logger) {
	members := slices.Compact(slices.Clone(s.advertise))
	if s.remote && len(members) <= 1 && !slices.ContainsFunc(members, kubernetesService.MatchString) {
		log.Warn("the member list names only this gateway, so clients that replace their endpoints with that list, such as Vault, stop when it stops; "+
			"repeat --advertise for each gateway, or turn off endpoint synchronisation in those clients; ignore this if --advertise names a load balancer", "keyspace", s.keyspace)
	}
}

// sites are in the order of the flags, with that of --listen first.
type sites []site

// sites reads --listen, --serve and --advertise. Naming a keyspace again adds to its addresses.
func (o *Options) sites() (all sites, err error) {
	if o.listens() {
		if err := all.add(site{keyspace: o.Keyspace, flag: "--listen", given: "--listen " + o.Listen}, o.Listen); err != nil {
			return nil, err
		}
	}
	for _, text := range o.Serve {
		name, addresses, ok := strings.Cut(text, "=")
		if !ok || name == "" || len(name) > message.MaxKeyspace {
			return nil, advice.Usage("write KEYSPACE=ADDRESSES, such as events=127.0.0.1:2479", "--serve %q does not begin with a keyspace's name of 1 to %d bytes and =", text, message.MaxKeyspace)
		}
		if err := all.add(site{keyspace: name, flag: "--serve", given: "--serve " + text}, addresses); err != nil {
			return nil, err
		}
	}
	if len(all) == 0 && o.DynamoDB.Listen == "" {
		return nil, advice.Usage("add --dynamodb-listen or --serve", "--listen none leaves nothing to serve")
	}
	for _, text := range o.Advertise {
		name, url := o.Keyspace, text
		if !isClientURL(text) {
			name, url, _ = strings.Cut(text, "=")
		}
		if !isClientURL(url) {
			return nil, advice.Usage("write https://HOST:PORT, or http, and repeat the flag for each gateway", "--advertise %s is not a client URL", text)
		}
		i := all.index(name)
		if i < 0 {
			return nil, advice.Usage("write KEYSPACE=URL with a keyspace of --serve", "--advertise %s is for keyspace %q, which this gateway does not serve", text, name)
		}
		all[i].advertise = append(all[i].advertise, url)
	}
	for i := range all {
		all[i].remote = !allLocal(all[i].endpoints) || len(o.Gateway.HostWhitelist) > 0
	}
	return all, nil
}

func (all sites) index(keyspace string) int {
	return slices.IndexFunc(all, func(s site) bool { return s.keyspace == keyspace })
}

// add gives addresses to the site of a keyspace, which is s if there is none yet.
func (all *sites) add(s site, addresses string) error {
	endpoints, err := parseEndpoints(s.flag, addresses)
	if err != nil {
		return err
	}
	if all.index(s.keyspace) < 0 {
		*all = append(*all, s)
	}
	own := &(*all)[all.index(s.keyspace)]
	for _, e := range endpoints {
		for _, other := range *all {
			if other.keyspace != s.keyspace && slices.ContainsFunc(other.endpoints, e.collides) {
				return advice.Usage("give each keyspace an address of its own", "%s: keyspace %q already has the address %s", s.given, other.keyspace, e.address)
			}
		}
		if e.anyPort() || !slices.Contains(own.endpoints, e) {
			own.endpoints = append(own.endpoints, e)
		}
	}
	return nil
}
