// Package lonecert is a pattern of message loss that leaves one replica alone with a prepared
// certificate, and keeps that out of the next view. The replica's tentative result is then
// dropped, which independent losses almost never bring about.
package lonecert
