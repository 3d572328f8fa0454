package service_test

import (
	"context"
	"database/sql"
	"log"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/service"
)

// Keep a copy in an SQL database. One statement stores an event's effect with its position, so the copy
// resumes exactly after a crash. Each event carries the new state, so it does no harm if one comes again.
func ExampleTopic_Follow_mirror() {
	type change struct {
		ID    uint64
		State string
	}
	changes, ctx := service.NewTopic[change]("changes"), context.Background()
	c, err := client.Open(client.Options{Dir: "shop"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	db, err := sql.Open("sqlite", "jobs.db") // has the table jobs (id INTEGER PRIMARY KEY, state TEXT, position INTEGER)
	if err != nil {
		log.Fatal(err)
	}

	var last uint64
	if err := db.QueryRowContext(ctx, `SELECT coalesce(max(position), 0) FROM jobs`).Scan(&last); err != nil {
		log.Fatal(err)
	}
	for event, err := range changes.Follow(ctx, c, last+1) {
		if err == nil {
			_, err = db.ExecContext(ctx, `REPLACE INTO jobs VALUES (?, ?, ?)`, event.Value.ID, event.Value.State, event.Position)
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}
