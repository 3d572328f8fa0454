package client

import "testing"

func TestDerivedClientsShareTheConnection(t *testing.T) {
	c := standIn(t, firstKey, nil)
	for name, derived := range map[string]*Client{
		"another keyspace": c.Keyspace("other"),
		"a user of it":     c.Keyspace("other").As("ann"),
		"a group":          ControlPlane{c}.Group(0),
	} {
		derived.Close()
		select {
		case <-c.conn.Router.Closed():
			t.Fatalf("the client of %s has closed the connection", name)
		default:
		}
		if derived.reads != c.reads {
			t.Errorf("the client of %s has its own limit on long reads", name)
		}
	}
}

func TestDefaultTimeout(t *testing.T) {
	if got := standIn(t, firstKey, nil).conn.Router.Timeout; got != DefaultTimeout {
		t.Errorf("the timeout is %v", got)
	}
}
