package directory

import (
	"fmt"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// LoginTTLName names a setting of protocol 4, which is part of the PolicyExtension.
const LoginTTLName = "login-ttl"

const (
	minLoginTTL = 1000 // ms
	maxLoginTTL = 8760 * 3_600_000
)

func loginTTL(millis *int64) numericSetting {
	return numericSetting{LoginTTLName, "how long a user's login lasts; 0 for ever. Shortening it ends all logins", millis, timeUnits, minLoginTTL, maxLoginTTL}
}

// ParseLoginTTL reads the value of the setting.
func ParseLoginTTL(value string) (millis int64, _ error) {
	if value == "0" || value == "0s" {
		return 0, nil
	}
	if err := loginTTL(&millis).set(value); err != nil {
		return 0, fmt.Errorf("%w; with 0, logins do not expire", err)
	}
	return millis, nil
}

// LoginTTL returns the setting in text form.
func (x *PolicyExtension) LoginTTL() Setting {
	p := loginTTL(&x.Logins.TTLMillis)
	return Setting{p.name, p.format(*p.value), p.help}
}

// LoginSettings returns those of the protocol in force. List lacks them, because no genesis can name them.
func (p *Policy) LoginSettings() (list []Setting) {
	if protocol.Has(p.Protocol, protocol.LoginExpiry) {
		list = append(list, p.LoginTTL())
	}
	if p.hasLegacyLoginsSetting() {
		list = append(list, p.LegacyLogins())
	}
	return list
}

// ShortensLogins reports whether existing logins could outlast a new TTL, which then ends them all.
func (x *PolicyExtension) ShortensLogins(ttlMillis int64) bool {
	return ttlMillis != 0 && (x.Logins.TTLMillis == 0 || ttlMillis < x.Logins.TTLMillis)
}

// endLogins starts a generation. It numbers that by its time, so that a cluster that was restored
// to an earlier state repeats no number.
func (x *PolicyExtension) endLogins(now int64) {
	x.Logins.Generation = max(x.Logins.Generation+1, now)
}

func (x *PolicyExtension) setLoginTTL(value string, now int64) error {
	ttl, err := ParseLoginTTL(value)
	if err != nil {
		return err
	}
	if x.ShortensLogins(ttl) {
		x.endLogins(now)
	}
	x.Logins.TTLMillis = ttl
	return nil
}
