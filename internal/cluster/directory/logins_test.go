package directory_test

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestLoginTTLStartsAGenerationWhenItShortens(t *testing.T) {
	f, _ := movingFixture(t)
	set := func(value string) error {
		return f.Run(&directory.Configure{Name: directory.LoginTTLName, Value: value})
	}
	f.refuses("unknown setting", func() error { return set("1h") })
	f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: protocol.V4}}))
	f.Activate()
	for _, value := range []string{"5", "999ms", "-1h", "8761h"} {
		f.refuses("from 1s to 8760h", func() error { return set(value) })
	}
	f.refuses("genesis", func() error { return f.Policy().Set(directory.LoginTTLName, "1h") })
	for _, step := range []struct {
		value string
		ends  bool
	}{{"0", false}, {"1h", true}, {"1h", false}, {"2h", false}, {"90m", true}, {"0", false}, {"9h", true}} {
		before := f.Policy().Logins.Generation
		f.must(set(step.value))
		f.publish()
		p := f.source.Policy
		if now := p.Logins.Generation; p.LoginTTL().Value != step.value || now < before || now > before != step.ends {
			t.Errorf("%+v: generation %d is followed by %+v", step, before, p.Logins)
		}
	}
}

func TestTurningLegacyLoginsOffEndsAllLogins(t *testing.T) {
	f, _ := movingFixture(t)
	set := func(name, value string) error { return f.Run(&directory.Configure{Name: name, Value: value}) }
	const legacy = directory.LegacyLoginsName
	for _, version := range []int{protocol.V4, protocol.V5} {
		f.refuses("unknown setting", func() error { return set(legacy, "off") })
		f.must(f.Run(&directory.Upgrade{Upgrade: protocol.Upgrade{Version: version}}))
		f.Activate()
	}
	f.refuses("on or off", func() error { return set(legacy, "0") })
	f.refuses("genesis", func() error { return f.Policy().Set(legacy, "off") })
	for _, step := range []struct {
		name, value, want string
		ends              bool
	}{
		{legacy, "on", "on", false}, {legacy, "off", "off", true}, {legacy, "off", "off", false},
		{directory.LoginTTLName, "1h", "off", true}, {"rebalance", "off", "off", false},
		{legacy, "on", "on", false}, {legacy, "off", "off", true},
	} {
		before := f.Policy().Logins.Generation
		f.must(set(step.name, step.value))
		f.publish()
		p := f.source.Policy
		if p.LegacyLogins().Value != step.want || p.Logins.Generation > before != step.ends || p.Logins != f.Policy().Logins || p.Logins != f.Extension().Logins {
			t.Errorf("%+v: generation %d is followed by %+v in a copy, and by %+v in the directory", step, before, p.Logins, f.Policy().Logins)
		}
	}
}
