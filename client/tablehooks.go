package client

import "github.com/tagma-db/tagma/internal/base/tablehooks"

func init() {
	tablehooks.Register(tablehooks.Hooks[*Client, *Table]{
		CreateOrdered: createOrderedTable,
		IsOrdered:     (*Table).isOrdered,
		FirstNumber:   (*Table).firstNumber,
		CorrectIndex:  correctIndex,
		Walk:          walkShards,
	})
}
