// Package clitest tests the operator commands with the real binary and real nodes.
package clitest
