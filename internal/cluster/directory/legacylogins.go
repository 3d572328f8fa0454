package directory

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// LegacyLoginsName names a setting of protocol 5, which is part of the PolicyExtension. From protocol 9 on it has no effect.
const LegacyLoginsName = "legacy-logins"

// singleUseRow exists while legacy logins are off, and holds the byte that then ends the encoding of
// the PolicyExtension. Clients of protocol 4 decode the extensionRow, and accept no further field in it.
const singleUseRow = "L"

// ParseLegacyLogins reads the value of the setting.
func ParseLegacyLogins(value string) (accepted bool, _ error) {
	if value != "on" && value != "off" {
		return false, fmt.Errorf("%s must be on or off", LegacyLoginsName)
	}
	return value == "on", nil
}

func (p *Policy) hasLegacyLoginsSetting() bool {
	return protocol.Has(p.Protocol, protocol.SingleUseLogins) && !protocol.Has(p.Protocol, protocol.BoundLogins)
}

// LegacyLogins returns the setting in text form.
func (x *PolicyExtension) LegacyLogins() Setting {
	s := Setting{LegacyLoginsName, "on", "accept logins that can be replayed. It can only be turned off, which ends all logins"}
	if x.Logins.SingleUseOnly {
		s.Value = "off"
	}
	return s
}

// setLegacyLogins ends all logins when it turns the setting off, because any of them may be a replay.
// A restored or recovered cluster keeps the setting, but each of its groups accepts legacy logins until it
// first receives the cluster's settings, which then ends those logins.
func (x *PolicyExtension) setLegacyLogins(value string, now int64) error {
	accepted, err := ParseLegacyLogins(value)
	if err != nil {
		return err
	}
	if !accepted && !x.Logins.SingleUseOnly {
		x.endLogins(now)
	}
	x.Logins.SingleUseOnly = !accepted
	return nil
}
