package inject

import (
	"io"
	"net"
	"time"
)

// Occupy opens up to count connections that each send text and then nothing, until release is called.
// It stops at the first that cannot be made.
func Occupy(address string, count int, text string) (release func()) {
	var open []net.Conn
	for range count {
		c, err := net.DialTimeout("tcp", address, 5*time.Second)
		if err != nil {
			break
		}
		_, _ = io.WriteString(c, text) // the server may have closed it already
		open = append(open, c)
	}
	return func() {
		for _, c := range open {
			_ = c.Close() // likewise
		}
	}
}
