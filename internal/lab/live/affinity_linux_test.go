package live

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestAttackerGetsCPUsOfItsOwn(t *testing.T) {
	set := func(cpus ...int) (s unix.CPUSet) {
		for _, cpu := range cpus {
			s.Set(cpu)
		}
		return s
	}
	for _, c := range []struct{ allowed, cluster, attacker unix.CPUSet }{
		{set(3), set(3), set(3)},
		{set(0, 1), set(0), set(1)},
		{set(1, 2, 3, 5, 8, 13, 70, 71), set(1, 2, 3, 5, 8, 13), set(70, 71)},
	} {
		if s := divide(c.allowed); s.cluster != c.cluster || s.attacker != c.attacker {
			t.Errorf("of %d CPUs: %v", c.allowed.Count(), s)
		}
	}
}
