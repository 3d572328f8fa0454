package directory

import (
	"fmt"

	"github.com/tagma-db/tagma/machine"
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

// ShortensLogins reports whether existing logins could outlast a new TTL, which then ends them all.
func (x *PolicyExtension) ShortensLogins(ttlMillis int64) bool {
	return ttlMillis != 0 && (x.Logins.TTLMillis == 0 || ttlMillis < x.Logins.TTLMillis)
}

// setLoginTTL numbers a generation by its time, so that a cluster that was restored to an
// earlier state repeats no number.
func (x *PolicyExtension) setLoginTTL(value string, now int64) error {
	ttl, err := ParseLoginTTL(value)
	if err != nil {
		return err
	}
	next := machine.LoginPolicy{TTLMillis: ttl, Generation: x.Logins.Generation}
	if x.ShortensLogins(ttl) {
		next.Generation = max(next.Generation+1, now)
	}
	x.Logins = next
	return nil
}
