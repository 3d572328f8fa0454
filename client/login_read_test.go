package client

import (
	"errors"
	"testing"

	"github.com/tagma-db/tagma/kv"
)

func TestWrongPasswordIsNotOrdered(t *testing.T) {
	c, ended := testLoop(t).c, make(chan error)
	go func() {
		_, err := c.Login(t.Context(), "ann", "wrong")
		ended <- err
	}()
	for _, result := range []kv.Result{{Reply: kv.AccessReply{}}, {Code: kv.CodeLoginFailed}} {
		<-c.wake
		c.mu.Lock()
		k := c.queue[len(c.queue)-1]
		c.mu.Unlock()
		if !k.read {
			t.Error("the login is ordered")
		}
		k.done <- outcome{result: result.Encode(), read: true}
	}
	if err := <-ended; !errors.Is(err, kv.CodeLoginFailed) {
		t.Errorf("the login ends with %v", err)
	}
}
