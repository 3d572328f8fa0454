package directory

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// CopyRateName names a setting that protocol 2 does not have.
//
// The limit is not exact: a copy may run ahead of it by a few pages, or by one piece of state. The last pages
// of a move, and the state that a replica needs to keep up with new writes, are exempt, because clients
// would have to wait for them.
const CopyRateName = "copy-rate"

// Rates of copies, in bytes per second.
const (
	// minCopyRate leaves four copies of one node the lowest rate that their timers allow for.
	minCopyRate = 256 << 10
	maxCopyRate = 1 << 40
	// fullCopyRate is the rate at which a replica serves its state without a limit.
	fullCopyRate = 25 << 20
)

func (t *policyTail) copyRate() numericSetting {
	return numericSetting{CopyRateName, "bytes per second that a node may send for background copies; 0 for no limit", &t.CopyRate, sizeUnits, minCopyRate, maxCopyRate}
}

// Set is Settings.Set with the settings of the protocol in force.
func (p *Policy) Set(name, value string) error {
	if !protocol.Has(p.Protocol, protocol.Balancing) {
		return p.Settings.Set(name, value)
	}
	switch name {
	case BalanceFloorName:
		return p.balanceFloor().set(value)
	case ShardBytesName:
		return p.sizeSetting().set(value)
	case HistoryName:
		return p.setHistory(value)
	}
	if name == LegacyLoginsName && protocol.Has(p.Protocol, protocol.BoundLogins) { // they are always refused
		_, err := ParseLegacyLogins(value)
		return err
	}
	if name == LegacyLoginsName && protocol.Has(p.Protocol, protocol.FoundingLogins) { // of a genesis, which earlier releases refuse anyway
		return p.setLegacyLogins(value, 0)
	}
	var later []string
	if protocol.Has(p.Protocol, protocol.Permanence) {
		if name == PermanentName {
			return p.setPermanent(value)
		}
		later = append(later, PermanentName)
	}
	for _, s := range p.LoginSettings() {
		if name == s.Name { // Configure handles it
			return fmt.Errorf("%s cannot be part of a genesis; run `tagma config set` once the cluster runs", name)
		}
		later = append(later, s.Name)
	}
	if protocol.Has(p.Protocol, protocol.Convictions) {
		if name == RemoveLiarsName { // no part of the policy: Configure and Founding.KeepLiars carry its value
			_, err := ParseRemoveLiars(value)
			return err
		}
		later = append(later, RemoveLiarsName)
	}
	later = append(later, BalanceFloorName, ShardBytesName, HistoryName, CopyRateName)
	if name != CopyRateName {
		return p.Settings.set(name, value, later...)
	}
	unlimited := p.copyRate()
	if unlimited.min, unlimited.max = 0, 0; unlimited.set(value) == nil {
		return nil
	}
	if err := p.copyRate().set(value); err != nil {
		return fmt.Errorf("%w; 0 removes the limit", err)
	}
	return nil
}

// List is Settings.List, followed by the later settings of the protocol in force.
func (p *Policy) List() []Setting {
	if !protocol.Has(p.Protocol, protocol.Balancing) {
		return p.Settings.List()
	}
	floor, rate := p.balanceFloor(), p.copyRate()
	list := append(p.Settings.List(), Setting{floor.name, floor.format(p.Floor().Bytes), floor.help})
	list = append(append(list, p.listShards()...), Setting{rate.name, rate.format(p.CopyRate), rate.help})
	if protocol.Has(p.Protocol, protocol.Permanence) {
		list = append(list, p.Permanent.setting())
	}
	return list
}

// CopyTime returns the milliseconds that so many bytes take at the copy rate: 0 without a limit.
func (p *Policy) CopyTime(bytes int64) int64 {
	if p.CopyRate == 0 {
		return 0
	}
	return bytes * 1000 / p.CopyRate
}

// PagePause returns the milliseconds for which the copy rate may hold up a move between two
// pages. One member sends each page to all others, and shares its rate with other copies.
// Each faulty member before it gets the time for that too.
func (p *Policy) PagePause() int64 { return p.CopyTime(64 * p.Settings.PageBytes) }

// slowdown returns by what factor the copy rate may prolong a state transfer.
func (p *Policy) slowdown() int64 { return max(1, (p.CopyTime(fullCopyRate)+999)/1000) }

// CopyRate returns the copy rate, or 0. It does not decode the rest of the policy.
func (d *Directory) CopyRate() int64 {
	if tail := decodeRow[policyTail](d.peek(policyTailRow)); tail != nil {
		return tail.CopyRate
	}
	return 0
}

// restartLearners gives each learner its whole time from now. After the copy rate has
// risen, its shorter deadline could otherwise be over already.
func (d *Directory) restartLearners() {
	for id := range d.Head().NextGroup {
		d.editRetry(GroupStep, id, func(r *Retry) {
			if r.Since != 0 {
				r.Since = d.now
			}
		})
	}
}
