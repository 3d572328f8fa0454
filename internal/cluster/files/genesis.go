package files

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"runtime"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/input"
	"github.com/tagma-db/tagma/internal/base/quorum"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// Constants of the genesis format.
const (
	GenesisFormat = 1
	TickMillis    = 10 // milliseconds of a tick
	GenesisFile   = "genesis.json"
	KeyFile       = "key.pem"

	smallGenesis = 1 << 20 // bytes of a genesis file in any layout; see sizeLimit
)

// Sizes, in bytes, that bound the parameters.
const (
	maxLogRecord = 16 << 20                     // storage.MaxRecord, which this package does not import
	vote         = 4 + wire.SignedOverhead + 48 // in a certificate: its length, and a frame with view, slot and digest
	checkpoint   = 4 + wire.SignedOverhead + 80 // likewise: slot, time, root and mark
	// batchFrame is the overhead of a batch's WAL record: the tag, the batch with all its
	// digests, and the request lengths.
	batchFrame = 17 + 4 + wire.Overhead + 8 + 2 + 32*message.MaxBatch + 2 + 4*message.MaxBatch
)

// maxLogSlots returns how many prepared certificates (a pre-prepare and q−1 prepares
// each) fit in one view-change, along with a checkpoint certificate.
func maxLogSlots(n quorum.Size) int {
	q := n.Quorum()
	fixed := wire.SignedOverhead + 8 + 2 + q*checkpoint + 2
	return min((wire.MaxFrame-fixed)/(q*vote+2), message.MaxSlots)
}

// Genesis is the content of genesis.json: a cluster's initial members and parameters.
// The cluster ID is the SHA-256 of the canonical form that Encode writes: these fields
// in this order, indented by two spaces, with a final newline.
type Genesis struct {
	Format    int           `json:"format"`
	Name      string        `json:"name"`      // display name: 1 to 64 printable characters
	Created   string        `json:"created"`   // RFC 3339
	Demo      bool          `json:"demo"`      // nodes may be told to misbehave
	Protocol  int           `json:"protocol"`  // version with which the cluster was founded
	Nodes     []GenesisNode `json:"nodes"`     // by id; group 0 has the first 1 to 64
	Clients   []string      `json:"clients"`   // public keys, hex: may use every keyspace
	Operators []string      `json:"operators"` // public keys, hex: may change the cluster
	Renewal   bool          `json:"renewal"`   // nodes may rotate their own keys
	Params    GenesisParams `json:"params"`
	Recovered *Recovered    `json:"recovered,omitempty"` // nil: the cluster began empty

	// The remaining fields need protocol version 2.
	Threshold  int                        `json:"threshold,omitempty"`  // operators that must sign a command; 0 means 1
	Groups     []GenesisGroup             `json:"groups,omitempty"`     // empty: one group of all nodes
	Settings   map[string]string          `json:"settings,omitempty"`   // as for `tagma config set`
	Identities map[string]GenesisIdentity `json:"identities,omitempty"` // by key in Clients or Operators

	// MachineVersion is the version of a machine.Versioned with which the cluster starts. 0 means 1,
	// and a later one needs protocol version 6.
	MachineVersion int `json:"machine_version,omitempty"`
}

// GenesisNode is one member.
type GenesisNode struct {
	ID      int    `json:"id"`      // its index in Nodes
	Key     string `json:"key"`     // public key, hex
	Address string `json:"address"` // host:port
	Zone    string `json:"zone"`    // failure domain; may be empty

	Organisation string `json:"organisation,omitempty"` // that runs it
	Ineligible   bool   `json:"ineligible,omitempty"`   // for group 0
}

// GenesisParams are message.Params with units. All are explicit, so that new defaults in
// a later release do not affect an existing cluster.
type GenesisParams struct {
	TickMillis       int   `json:"tick_ms"`
	WindowSlots      int   `json:"window_slots"`
	IntervalSlots    int   `json:"checkpoint_interval_slots"`
	LogSlots         int   `json:"log_slots"`
	IntervalBytes    int   `json:"checkpoint_interval_bytes"`
	BatchBytes       int   `json:"batch_bytes"`
	BatchRequests    int   `json:"batch_requests"`
	ViewTimeoutTicks int   `json:"view_timeout_ticks"`
	ViewMaxTicks     int   `json:"view_timeout_max_ticks"`
	QuietTicks       int   `json:"quiet_ticks"`
	StatusMinTicks   int   `json:"status_min_ticks"`
	StatusMaxTicks   int   `json:"status_max_ticks"`
	TimeBoundMillis  int64 `json:"time_bound_ms"`
	PendingRequests  int   `json:"pending_requests"`
	PendingBytes     int   `json:"pending_bytes"`
	ClientRequests   int   `json:"client_pending_requests"`
	ClientBytes      int   `json:"client_pending_bytes"`
}

// NewGenesisParams converts protocol parameters to their genesis form.
func NewGenesisParams(p message.Params) GenesisParams {
	return GenesisParams{
		TickMillis: TickMillis, WindowSlots: int(p.Window), IntervalSlots: int(p.Interval), LogSlots: int(p.Log),
		IntervalBytes: p.IntervalSize, BatchBytes: p.BatchSize, BatchRequests: p.BatchCount,
		ViewTimeoutTicks: int(p.ViewTimeout), ViewMaxTicks: int(p.ViewMax), QuietTicks: int(p.Quiet),
		StatusMinTicks: int(p.StatusMin), StatusMaxTicks: int(p.StatusMax), TimeBoundMillis: p.TimeBound,
		PendingRequests: p.PendingCount, PendingBytes: p.PendingSize, ClientRequests: p.ClientCount, ClientBytes: p.ClientSize,
	}
}

// Params are the protocol's parameters.
func (p GenesisParams) Params() message.Params {
	return message.Params{
		Window: message.Seq(p.WindowSlots), Interval: message.Seq(p.IntervalSlots), Log: message.Seq(p.LogSlots),
		IntervalSize: p.IntervalBytes, BatchSize: p.BatchBytes, BatchCount: p.BatchRequests,
		ViewTimeout: message.Ticks(p.ViewTimeoutTicks), ViewMax: message.Ticks(p.ViewMaxTicks), Quiet: message.Ticks(p.QuietTicks),
		StatusMin: message.Ticks(p.StatusMinTicks), StatusMax: message.Ticks(p.StatusMaxTicks), TimeBound: p.TimeBoundMillis,
		PendingCount: p.PendingRequests, PendingSize: p.PendingBytes, ClientCount: p.ClientRequests, ClientSize: p.ClientBytes,
	}
}

// check refuses parameters with which n replicas could not run.
func (p GenesisParams) check(n quorum.Size) error {
	type bound struct {
		name     string
		got      int64
		min, max int64
	}
	const large = 1 << 30
	for _, b := range []bound{
		{"tick_ms", int64(p.TickMillis), TickMillis, TickMillis},
		{"window_slots", int64(p.WindowSlots), 1, int64(p.IntervalSlots)},
		{"checkpoint_interval_slots", int64(p.IntervalSlots), 1, message.MaxSlots / 2},
		{"log_slots", int64(p.LogSlots), 2 * int64(p.IntervalSlots), int64(maxLogSlots(n))},
		{"checkpoint_interval_bytes", int64(p.IntervalBytes), message.MaxRequest, large},
		{"batch_bytes", int64(p.BatchBytes), 1, maxLogRecord - batchFrame},
		{"batch_requests", int64(p.BatchRequests), 1, message.MaxBatch},
		{"view_timeout_ticks", int64(p.ViewTimeoutTicks), 2, large},
		{"view_timeout_max_ticks", int64(p.ViewMaxTicks), int64(p.ViewTimeoutTicks), large},
		{"quiet_ticks", int64(p.QuietTicks), 1, large},
		{"status_min_ticks", int64(p.StatusMinTicks), 1, large},
		{"status_max_ticks", int64(p.StatusMaxTicks), int64(p.StatusMinTicks), large},
		{"time_bound_ms", p.TimeBoundMillis, 1, large},
		{"pending_requests", int64(p.PendingRequests), 1, large},
		{"pending_bytes", int64(p.PendingBytes), message.MaxRequest, large},
		{"client_pending_requests", int64(p.ClientRequests), 1, large},
		{"client_pending_bytes", int64(p.ClientBytes), message.MaxRequest, large},
	} {
		if b.got < b.min || b.got > b.max {
			return fmt.Errorf("params: %s is %d, but must be %d to %d", b.name, b.got, b.min, b.max)
		}
	}
	return nil
}

// ReadGenesis reads and checks a genesis file. Up to 1 MiB, the file may have any
// Unicode encoding, layout and order of fields. Fields that are unknown, repeated
// or missing are refused.
func ReadGenesis(path string) (*Genesis, error) {
	c, err := readChecked(path)
	return c.genesis, err
}

// decoding lets at most one genesis file for each CPU be decoded at a time. One with a thousand keys takes
// milliseconds, so a process that opens many clients together would otherwise put seconds of work ahead of
// the lease renewals of those that are open.
var decoding = make(chan struct{}, runtime.GOMAXPROCS(0))

func readChecked(path string) (checkedGenesis, error) {
	raw, err := ReadBounded(path, int64(sizeLimit(path, `"format": 1`, smallGenesis, directory.MaxGenesis)))
	if err != nil {
		return checkedGenesis{}, err
	}
	decoding <- struct{}{}
	defer func() { <-decoding }()
	c, err := decodeChecked(raw)
	if err != nil {
		return c, fmt.Errorf("%s: %w", path, err)
	}
	return c, nil
}

// copyGenesis is the advice for a modified genesis file.
const copyGenesis = "copy genesis.json again from a node or from the client directory"

// DecodeGenesis is like ReadGenesis, but takes the content of the file.
func DecodeGenesis(raw []byte) (*Genesis, error) {
	c, err := decodeChecked(raw)
	return c.genesis, err
}

func decodeChecked(raw []byte) (c checkedGenesis, err error) {
	raw, err = input.DecodeText(raw)
	if err != nil {
		return c, advice.Refuse(copyGenesis, "not a genesis file: %w", err)
	}
	var version struct {
		Format   int `json:"format"`
		Protocol int `json:"protocol"`
	}
	if err := json.Unmarshal(raw, &version); err != nil {
		return c, advice.Refuse(copyGenesis, "not a genesis file: %w", err)
	}
	if version.Format != GenesisFormat {
		return c, advice.Refuse("use the build that made it", "genesis format %d is unknown to this build, which reads format %d", version.Format, GenesisFormat)
	}
	if version.Protocol < protocol.Oldest || version.Protocol > protocol.Newest {
		return c, advice.Refuse("use the build that the cluster runs", "protocol version %d is unknown to this build, which supports versions up to %d", version.Protocol, protocol.Newest)
	}
	g, err := unmarshalGenesis(raw)
	if err != nil {
		return c, advice.Refuse(copyGenesis, "not a genesis file: %w", err)
	}
	canonical := g.Encode()
	if !sameJSON(canonical, raw) {
		return c, advice.Refuse(copyGenesis, "not a genesis file: a field is missing, null or renamed")
	}
	if c, err = g.checked(canonical); err != nil {
		return c, advice.Refuse(copyGenesis, "%w", err)
	}
	return c, nil
}

// Encode returns the canonical form of the genesis.
func (g *Genesis) Encode() []byte {
	c := *g
	c.Nodes = orEmpty(c.Nodes)
	c.Clients = orEmpty(c.Clients)
	c.Operators = orEmpty(c.Operators)
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	e.SetIndent("", "  ")
	if err := e.Encode(&c); err != nil {
		panic("files: a genesis does not encode: " + err.Error())
	}
	return out.Bytes()
}

func orEmpty[T any](s []T) []T {
	if s == nil {
		return []T{}
	}
	return s
}

// ID is the cluster's identity.
func (g *Genesis) ID() wire.Digest { return sha256.Sum256(g.Encode()) }

// checkFields refuses a genesis with which no cluster can run, apart from what Founding refuses.
func (g *Genesis) checkFields() error {
	if g.Format != GenesisFormat || g.Protocol < protocol.Oldest || g.Protocol > protocol.Newest {
		return fmt.Errorf("format and protocol version are %d and %d, but this build supports format %d and protocol versions 1 to %d", g.Format, g.Protocol, GenesisFormat, protocol.Newest)
	}
	if n := len([]rune(g.Name)); n < 1 || n > 64 {
		return fmt.Errorf("name has %d characters, but must have 1 to 64", n)
	}
	for _, r := range g.Name {
		if !unicode.IsPrint(r) || r == unicode.ReplacementChar {
			return fmt.Errorf("name %q has a non-printable character", g.Name)
		}
	}
	if _, err := time.Parse(time.RFC3339, g.Created); err != nil {
		return fmt.Errorf("created: %w", err)
	}
	if !quorum.Size(len(g.firstGroup())).Valid() {
		return fmt.Errorf("a group has 1 to %d nodes, not %d", quorum.MaxN, len(g.firstGroup()))
	}
	if len(g.Clients) > directory.MaxClients || len(g.Operators) > directory.MaxPrincipals { // the policy's check is exact
		return fmt.Errorf("more than %d clients or %d operators", directory.MaxClients, directory.MaxPrincipals)
	}
	if err := g.checkKeys(); err != nil {
		return err
	}
	if g.Recovered != nil {
		if err := g.Recovered.check(g); err != nil {
			return err
		}
	}
	return g.Params.check(quorum.Size(len(g.firstGroup())))
}

func (g *Genesis) checkKeys() error {
	type holder struct {
		role  string
		index int
	}
	keys, addresses := make(map[auth.PublicKey]holder, len(g.Clients)), map[string]int{}
	add := func(role string, index int, text string) error {
		key, err := ParseKey(text)
		if err != nil {
			return fmt.Errorf("%s %d: %w", role, index, err)
		}
		if other, twice := keys[key]; twice {
			return fmt.Errorf("%s %d has the key of %s %d", role, index, other.role, other.index)
		}
		keys[key] = holder{role, index}
		return nil
	}
	for i, n := range g.Nodes {
		if n.ID != i {
			return fmt.Errorf("node %d is at index %d: nodes must be listed by id, from 0", n.ID, i)
		}
		if err := add("node", i, n.Key); err != nil {
			return err
		}
		if err := errors.Join(CheckAddress(n.Address), CheckZone(n.Zone)); err != nil {
			return fmt.Errorf("node %d: %w", i, err)
		}
		if other, twice := addresses[n.Address]; twice {
			return fmt.Errorf("nodes %d and %d have the same address, %s", other, i, n.Address)
		}
		addresses[n.Address] = i
	}
	for i, k := range g.Clients {
		if err := add("client", i, k); err != nil {
			return err
		}
	}
	for i, k := range g.Operators {
		if err := add("operator", i, k); err != nil {
			return err
		}
	}
	return nil
}

// maxText is the maximum length of an address or zone, in bytes.
const maxText = 255

// CheckZone rejects a zone that is too long or not printable.
func CheckZone(zone string) error {
	if len(zone) > maxText {
		return fmt.Errorf("a zone of %d bytes exceeds the limit of %d", len(zone), maxText)
	}
	if strings.ContainsFunc(zone, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return fmt.Errorf("zone has a non-printable character: %q", zone)
	}
	return nil
}

// CheckAddress rejects an address that is too long or not host:port.
func CheckAddress(address string) error {
	if len(address) > maxText {
		return fmt.Errorf("an address of %d bytes exceeds the limit of %d", len(address), maxText)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return fmt.Errorf("address %q is not host:port", address)
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > 65535 || host == "" {
		return fmt.Errorf("address %q is not host:port with a port from 1 to 65535", address)
	}
	if _, err := netip.ParseAddr(host); err != nil && strings.ContainsFunc(host, func(r rune) bool { return strings.ContainsRune(": /", r) || !unicode.IsPrint(r) }) {
		return fmt.Errorf("address %q has a host that is neither a name nor an IP address", address)
	}
	return nil
}

// ParseKey reads a public key in lower-case hexadecimal and refuses those that
// must not be registered (auth.CheckKey).
func ParseKey(text string) (key auth.PublicKey, err error) {
	valid := len(text) == hex.EncodedLen(len(key)) && !strings.ContainsAny(text, "ABCDEF")
	if valid {
		_, err = hex.Decode(key[:], []byte(text))
	}
	if !valid || err != nil {
		return auth.PublicKey{}, fmt.Errorf("key %q is not %d bytes in lower-case hexadecimal", text, len(key))
	}
	return key, auth.CheckKey(key)
}

// Config validates the genesis and returns the configuration of the cluster's group.
func (g *Genesis) Config() (*message.Config, error) {
	c, err := g.checked(g.Encode())
	if err != nil {
		return nil, err
	}
	return c.config()
}

// Principals are the keys of the clients, who may use every keyspace.
func (g *Genesis) Principals() (map[auth.PublicKey]bool, error) {
	out := make(map[auth.PublicKey]bool, len(g.Clients))
	for _, text := range g.Clients {
		key, err := ParseKey(text)
		if err != nil {
			return nil, err
		}
		out[key] = true
	}
	return out, nil
}

// First returns the configuration of the first epoch.
func (g *Genesis) First() (*placement.Configuration, error) {
	c := &placement.Configuration{}
	for i, n := range g.firstGroup() {
		key, err := ParseKey(n.Key)
		if err != nil {
			return nil, fmt.Errorf("node %d: %w", i, err)
		}
		c.Nodes = append(c.Nodes, placement.Node{Key: key, Address: n.Address, Zone: n.Zone})
	}
	return c, nil
}

// KeySince returns when a member started using its key in c. The configuration must
// include the earlier epochs.
func (g *Genesis) KeySince(c *message.Config, id int) time.Time {
	if ms := c.Since(id); ms != 0 {
		return time.UnixMilli(ms).UTC()
	}
	return g.CreatedAt()
}

// Rules returns the authorization rules for membership changes.
func (g *Genesis) Rules() (placement.Rules, error) {
	r := placement.Rules{Renewal: g.Renewal}
	for _, text := range g.Operators {
		key, err := ParseKey(text)
		if err != nil {
			return r, err
		}
		r.Operators = append(r.Operators, key)
	}
	return r, nil
}
