package health

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/planner"
)

// maxNamed bounds the nodes or domains that one sentence names.
const maxNamed = 8

// Domain is a zone, an organisation or a host, and what its failure would do beside the present faults.
// All lists are ascending.
type Domain struct {
	Name  string `json:"name"`       // its name, in lower case
	Nodes []int  `json:"nodes"`      // the IDs of its nodes
	Down  []int  `json:"down_nodes"` // those of them that are down

	SurvivesOutage     bool     `json:"survives_outage"`          // every group serves if its nodes stop
	SurvivesCompromise bool     `json:"survives_compromise"`      // every group stays correct if its nodes lie
	Stops              []uint64 `json:"outage_stops_groups"`      // the groups that would stop without it
	Breaks             []uint64 `json:"compromise_breaks_groups"` // the groups that its nodes could corrupt
}

// IsDown reports whether all its nodes are.
func (d Domain) IsDown() bool { return len(d.Down) == len(d.Nodes) }

func (n Node) identity() directory.Identity {
	id := directory.Identity{Organisation: n.Organisation}
	id.Address, id.Zone = n.Address, n.Zone
	return id
}

// DownNodes returns the nodes that the cluster should have and that answer for none of their replicas,
// ascending. For a node without replicas, such as an evicted one, that is the opinion of group 0.
func (r Report) DownNodes() []int {
	answers, down := map[int]bool{}, []int{}
	for _, g := range r.Groups {
		for _, x := range g.Replicas {
			if !g.Condemned && g.State != GroupEmpty { // whose replicas may have stopped on purpose
				answers[x.ID] = answers[x.ID] || !x.Unavailable() || x.Unexamined()
			}
		}
	}
	for _, n := range r.Nodes {
		dismissed := n.Convicted || n.State == directory.Draining.String() || n.State == directory.Leaving.String()
		if up, asked := answers[n.ID]; asked && !up || !asked && n.Down && !dismissed {
			down = append(down, n.ID)
		}
	}
	return down
}

// Domains returns those of one kind, by name. It leaves out the nodes that name none.
func (r Report) Domains(kind DomainKind) []Domain {
	names, byName, down := map[int]string{}, map[string]*Domain{}, r.DownNodes()
	for _, n := range r.Nodes {
		name := kind.nameOf(n.identity())
		if name == "" {
			continue
		}
		if byName[name] == nil {
			byName[name] = &Domain{Name: name, Down: []int{}, Stops: []uint64{}, Breaks: []uint64{}}
		}
		d := byName[name]
		names[n.ID], d.Nodes = name, append(d.Nodes, n.ID)
		if _, found := slices.BinarySearch(down, n.ID); found {
			d.Down = append(d.Down, n.ID)
		}
	}
	allServe := true
	for _, g := range r.Groups {
		if g.State == GroupEmpty {
			continue
		}
		allServe = allServe && g.Serving()
		for _, x := range g.exposures(names) {
			d := byName[x.Domain]
			if !x.SurvivesOutage {
				d.Stops = append(d.Stops, g.Group)
			}
			if !x.SurvivesCompromise {
				d.Breaks = append(d.Breaks, g.Group)
			}
		}
	}
	domains := []Domain{}
	for _, name := range slices.Sorted(maps.Keys(byName)) {
		d := byName[name]
		d.SurvivesOutage, d.SurvivesCompromise = allServe && len(d.Stops) == 0, len(d.Breaks) == 0
		domains = append(domains, *d)
	}
	return domains
}

// exposures judges the domains of a group's nodes beside its faults. An intruder in any domain has
// the help of the replicas that lie already.
func (g Group) exposures(domains map[int]string) []planner.Exposure {
	var stopped quorum.Set
	bySeat, working := make([]string, len(g.Replicas)), g.connected(Replica.dependable)
	for seat, r := range g.Replicas {
		if bySeat[seat] = domains[r.ID]; !slices.Contains(working, r.ID) {
			stopped.Add(seat)
		}
	}
	all := planner.Exposures(bySeat, stopped)
	for i, x := range all {
		hostile := make([]string, len(bySeat))
		for seat, r := range g.Replicas {
			if bySeat[seat] == x.Domain || r.Verdict == Lying {
				hostile[seat] = x.Domain
			}
		}
		all[i].SurvivesCompromise = planner.Exposures(hostile, 0)[0].SurvivesCompromise
	}
	return all
}

// hasFaultBesidesLiars reports whether a replica that does not lie is faulty, or cut off from the others.
func (g Group) hasFaultBesidesLiars() bool {
	working := g.connected(Replica.dependable)
	return g.State != GroupEmpty && slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Verdict != Lying && !slices.Contains(working, r.ID) })
}

// Faultless returns the report as it would be if all replicas and links worked, which shows what
// the placement alone survives.
func (r Report) Faultless() Report {
	r.Groups = slices.DeleteFunc(slices.Clone(r.Groups), func(g Group) bool { return g.Condemned })
	for i, g := range r.Groups {
		whole := Group{Group: g.Group, N: g.N, F: g.F, Quorum: g.Quorum}
		for _, x := range g.Replicas {
			whole.Replicas = append(whole.Replicas, Replica{ID: x.ID, Verdict: OK})
		}
		r.Groups[i] = whole
	}
	return r
}

// summarize says what is down in the whole cluster, and what it survives.
func (r *Report) summarize() {
	r.Down, r.Zones = r.DownNodes(), r.Domains(ByZone)
	r.Hosts, r.Organisations = r.Domains(ByHost), r.Domains(ByOrganisation)
	r.Healthy = r.Healthy && !r.weakenedByEvictions() && !r.lacksEvictedHost()
	r.Summary = append(r.Summary, r.describeDown()...)
	if r.judgesOrganisations() {
		r.Summary = append(r.Summary, r.describeOrganisations())
	}
	if r.judgesZones() {
		r.Summary = append(r.Summary, r.describeOutage(ByZone, r.Zones), r.describeCompromise(ByZone, r.Zones))
	}
	if r.sharesHosts() && r.serves() {
		r.Summary = append(r.Summary, r.describeOutage(ByHost, r.Hosts), r.describeCompromise(ByHost, r.Hosts))
	}
}

// describeDown names each node that is down once: with its zone if all of that is down, or else with its host, or by itself.
func (r Report) describeDown() (lines []string) {
	verb := "down"
	if slices.ContainsFunc(r.Groups, func(g Group) bool { return g.Unconfirmed || g.State == GroupUnknown }) {
		verb = "not answering this host"
	}
	named := map[int]bool{}
	describe := func(kind DomainKind, d Domain) {
		if !d.IsDown() || !slices.ContainsFunc(d.Nodes, func(id int) bool { return !named[id] }) {
			return
		}
		lines = append(lines, fmt.Sprintf("%s %q is %s (%s)", kind.Name, d.Name, verb, NodeList(d.Nodes)))
		for _, id := range d.Nodes {
			named[id] = true
		}
	}
	for _, zone := range r.Zones {
		describe(ByZone, zone)
	}
	for _, host := range r.Hosts {
		if len(host.Nodes) > 1 && len(r.Hosts) > 1 {
			describe(ByHost, host)
		}
	}
	if rest := slices.DeleteFunc(slices.Clone(r.Down), func(id int) bool { return named[id] }); len(rest) > 0 {
		lines = append(lines, fmt.Sprintf("%s %s %s", NodeList(rest), plural(len(rest), "is", "are"), verb))
	}
	return lines
}

// judgesZones reports whether the cluster has several zones, and serves.
func (r Report) judgesZones() bool { return len(r.Zones) > 1 && r.serves() }

func (r Report) serves() bool {
	return !slices.ContainsFunc(r.Groups, func(g Group) bool { return !g.Serving() && g.State != GroupEmpty })
}

func (r Report) describeOutage(kind DomainKind, domains []Domain) string {
	if names, groups := Exposed(domains, func(d Domain) []uint64 { return d.Stops }); groups > 0 {
		line := fmt.Sprintf("%[1]s outage: NOT SURVIVED; the loss of %[1]s %s would stop %s", kind.Name, names, r.someGroups(groups))
		if len(r.Down) > 0 { // the line is about a further outage, and must not be taken for a verdict on this one
			line += "; for now, every group still serves"
		}
		return line
	}
	if slices.ContainsFunc(domains, Domain.IsDown) {
		return fmt.Sprintf("%[1]s outage: survived; every group still serves if one more %[1]s stops", kind.Name)
	}
	return fmt.Sprintf("%[1]s outage: survived; every group serves if any one %[1]s stops", kind.Name)
}

func (r Report) describeCompromise(kind DomainKind, domains []Domain) string {
	if names, groups := Exposed(domains, func(d Domain) []uint64 { return d.Breaks }); groups > 0 {
		return fmt.Sprintf("%[1]s compromise: not survived; an intruder who owns all of %[1]s %s could corrupt %s", kind.Name, names, r.someGroups(groups))
	}
	return fmt.Sprintf("%[1]s compromise: survived; every group stays correct if all nodes of any one %[1]s lie", kind.Name)
}

func (r Report) someGroups(most int) string {
	if len(r.Groups) == 1 {
		return "the cluster"
	}
	return fmt.Sprintf("up to %d of %d groups", most, len(r.Groups))
}

// Exposed names the domains whose failure affects any group, as `"a", "b" or "c"`, and returns the
// most groups that one affects.
func Exposed(domains []Domain, affected func(Domain) []uint64) (names string, groups int) {
	var quoted []string
	for _, d := range domains {
		if n := len(affected(d)); n > 0 {
			quoted, groups = append(quoted, strconv.Quote(d.Name)), max(groups, n)
		}
	}
	return enumerate(quoted, "or"), groups
}

// NodeList returns "node 1" or "nodes 1, 2 and 3", and abridges a long list.
func NodeList(ids []int) string {
	var numbers []string
	for _, id := range ids {
		numbers = append(numbers, strconv.Itoa(id))
	}
	return plural(len(ids), "node ", "nodes ") + enumerate(numbers, "and")
}

func enumerate(words []string, conjunction string) string {
	if len(words) > maxNamed+1 {
		words = append(words[:maxNamed:maxNamed], fmt.Sprintf("%d more", len(words)-maxNamed))
	}
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " " + conjunction + " " + words[last]
	}
	return strings.Join(words, "")
}

func plural(n int, one, several string) string {
	if n == 1 {
		return one
	}
	return several
}
