package client

import (
	"crypto/ed25519"
	"io/fs"

	"github.com/tagma-db/tagma/auth"
	"github.com/tagma-db/tagma/internal/cluster/clusterdir"
	"github.com/tagma-db/tagma/pbft"
)

// Constants of a cluster's files.
const (
	GenesisFormat   = clusterdir.GenesisFormat
	ProtocolVersion = clusterdir.ProtocolVersion // the first version; see NewestProtocol
	TickMillis      = clusterdir.TickMillis      // milliseconds per protocol tick
	GenesisFile     = clusterdir.GenesisFile
	KeyFile         = clusterdir.KeyFile
)

type (
	// Genesis is the content of genesis.json: a cluster's first members, clients,
	// operators and parameters. The SHA-256 of its encoding identifies the cluster.
	Genesis = clusterdir.Genesis
	// GenesisNode is one member in a Genesis.
	GenesisNode = clusterdir.GenesisNode
	// GenesisParams are the protocol parameters in a Genesis, with their units.
	GenesisParams = clusterdir.GenesisParams
	// Recovered names the state from which a recovered or restored cluster starts.
	Recovered = clusterdir.Recovered
)

// NewGenesisParams converts protocol parameters for a Genesis.
func NewGenesisParams(p pbft.Params) GenesisParams { return clusterdir.NewGenesisParams(p) }

// ReadGenesis reads and validates a genesis file of at most 1 MiB.
func ReadGenesis(path string) (*Genesis, error) { return clusterdir.ReadGenesis(path) }

// DecodeGenesis parses and validates the content of a genesis file.
func DecodeGenesis(raw []byte) (*Genesis, error) { return clusterdir.DecodeGenesis(raw) }

// CheckZone refuses a zone name that is too long or not printable.
func CheckZone(zone string) error { return clusterdir.CheckZone(zone) }

// CheckAddress refuses an address that is too long or not host:port.
func CheckAddress(address string) error { return clusterdir.CheckAddress(address) }

// ParseKey parses a public key in lower-case hexadecimal, and refuses weak keys.
func ParseKey(text string) (auth.PublicKey, error) { return clusterdir.ParseKey(text) }

// ReadKey reads an Ed25519 private key in PKCS#8 PEM. The file must be private to
// its owner, or have mode 0440.
func ReadKey(path string) (ed25519.PrivateKey, error) { return clusterdir.ReadKey(path) }

// WriteKey durably writes a private key to a new file of mode 0600.
func WriteKey(path string, key ed25519.PrivateKey) error { return clusterdir.WriteKey(path, key) }

// WriteFile creates a new file atomically and durably.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	return clusterdir.WriteFile(path, content, mode)
}

// WriteEpochs replaces the membership history that a directory records.
func WriteEpochs(dir string, chain []*pbft.Closing) error { return clusterdir.WriteEpochs(dir, chain) }

// ReadEpochs reads a directory's membership history, as far as it verifies from g.
func ReadEpochs(dir string, g *Genesis) ([]*pbft.Closing, error) {
	return clusterdir.ReadEpochs(dir, g)
}

// ReadConfig returns the newest configuration that a directory records.
func ReadConfig(dir string) (*pbft.Config, error) { return clusterdir.ReadConfig(dir) }

// FindFolder returns the client directory: dir/client, or dir itself.
func FindFolder(dir string) (string, error) { return clusterdir.FindClient(dir) }
