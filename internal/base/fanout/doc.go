// Package fanout marks the calls that one caller makes side by side.
//
// After many answers, the client holds new calls back until about as many have arrived, because it expects
// the callers to return. One caller that has made them all would wait in vain, so the client expects
// no return for a marked call. The mark is in the context, so that the client needs no exported name for it.
package fanout
