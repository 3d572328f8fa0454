// Package recoverytest tests backup, restore and recovery with the tagma command and real nodes.
package recoverytest
