package fingerprint

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

func identity(key auth.PublicKey) directory.Identity {
	return directory.Identity{Node: placement.Node{Key: key, Address: fmt.Sprint("node:", key[0])}}
}

func founding(key auth.PublicKey, version int) *directory.Founding {
	policy := directory.FirstPolicy(version)
	policy.Put(directory.Client{Key: key, Rights: directory.AdminAt(version)})
	return &directory.Founding{Threshold: 1, Operators: []directory.Operator{{Key: key}}, Nodes: []directory.Identity{identity(key)},
		Groups: []directory.FoundingGroup{{Nodes: []int{0}, Ranges: directory.Everything()}},
		Policy: policy}
}

// govern orders operator commands and statements. It ends with a sealed move of the
// workload's keyspace, whose rows therefore stay under the root.
func (r *replica) govern() {
	var previous directory.Proposal
	command := func(c directory.Command) {
		p := directory.Proposal{Expires: 2 * r.wall, Command: c}
		if previous.Command != nil {
			p.Previous = previous.Digest()
		}
		p.Sign(r)
		r.order(pbft.ClusterKeyspace, control.EncodeOp(0, &control.Submit{Proposal: p}))
		previous = p
	}
	state := func(topic control.Topic, id, number uint64, value []byte) {
		r.order(pbft.ClusterKeyspace, control.EncodeOp(0, &control.Witness{Statements: []control.Statement{control.NewStatement(topic, id, number, value)}}))
	}
	command(&directory.Resize{Size: 4}) // refused
	command(&directory.AddNodes{Nodes: []directory.Identity{identity(auth.PublicKey{3}), identity(auth.PublicKey{4})}})
	command(&directory.PutClient{Client: directory.Client{Key: auth.PublicKey{5}, Keyspaces: []string{"a*"}}})
	if protocol.Has(r.host.Plane().State().Policy.Protocol, protocol.ManyClients) {
		command(&directory.PutClients{Keys: []directory.NamedKey{{Key: auth.PublicKey{9}, Name: "b"}, {Key: auth.PublicKey{8}, Name: "a"}}, Rights: directory.Write})
	}
	if protocol.Has(r.host.Plane().State().Policy.Protocol, protocol.Grants) {
		grants := []directory.Grant{{Keyspaces: "a", Prefix: "p/", Right: machine.RightCreate}}
		command(&directory.PutClient{Client: directory.Client{Key: auth.PublicKey{9}, Name: "b", Grants: grants}})
	}
	command(&directory.RevokeClient{Key: auth.PublicKey{5}})
	command(&directory.ChangeOperators{Add: []directory.Operator{{Key: auth.PublicKey{6}}}, Threshold: 1})
	command(&directory.Configure{Name: "keyspace-quota", Value: "1GiB"})
	if protocol.Has(r.host.Plane().State().Policy.Protocol, protocol.LoginExpiry) {
		command(&directory.Configure{Name: directory.LoginTTLName, Value: "1h"})
	}
	if protocol.Has(r.host.Plane().State().Policy.Protocol, protocol.SingleUseLogins) {
		command(&directory.Configure{Name: directory.LegacyLoginsName, Value: "off"})
	}
	if protocol.Has(r.host.Plane().State().Policy.Protocol, protocol.DelegatedRequests) {
		r.orderAs(temporaryKey{r, r.wall + auth.MaxDelegationMillis/2}, pbft.ClusterKeyspace, control.EncodeOp(0, &control.Version{}))
	}
	if protocol.Has(r.host.Plane().State().Policy.Protocol, protocol.Permanence) {
		command(&directory.Configure{Name: directory.PermanentName, Value: "permanent"})
		r.order([]byte("permanent"), kv.Skip{Revision: 10}.Encode()) // refused
	}
	command(&directory.RunTask{Kind: directory.ResetAccess, Keyspace: keyspace})
	state(control.TopicHealth, 2, 1, []byte{byte(directory.Down)})
	plans := directory.Edit(r.host.Plane().Env().Control, r.wall).Head().Plans
	state(control.TopicPlan, 0, plans+1, codec.Encode(&directory.Plan{&directory.CreateGroup{Nodes: []int{1}}, &directory.SetMembers{Group: 1, Nodes: []int{2}}}))
	state(control.TopicStatus, 1, 1, codec.Encode(&directory.Status{Number: 1}))
	command(&directory.MoveKeyspace{Keyspace: keyspace, Target: 1})
	state(control.TopicAck, 0, control.PageNumber(1, 1), nil)
}

// temporaryKey signs the operator's requests under a delegation.
type temporaryKey struct {
	auth.Signer
	expires int64
}

// Delegate implements auth.Delegator.
func (k temporaryKey) Delegate(wire.Digest) (auth.Signer, *auth.Delegation) {
	return k.Signer, &auth.Delegation{Key: auth.PublicKey{7}, Expires: k.expires}
}
