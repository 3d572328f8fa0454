// Package proxy forwards TCP connections for tagma-live, and cuts, stalls, delays, throttles or
// corrupts each direction on request.
package proxy
