// Package repairtest damages the stores of real nodes, and tests that their group repairs them.
package repairtest
