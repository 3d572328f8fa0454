package service_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
)

// A registry gives each name to the first client that asks for it, for an hour.
var (
	Reserve  = service.NewMethod[string, time.Time]("reserve")
	Reserved = service.NewQuery[struct{}, []string]("reserved")
	Freed    = service.NewTopic[string]("freed")

	owners = service.NewMap[string, service.ClientKey]("owners")
	expiry = service.NewTimer[string]("expiry")
)

const ErrTaken = service.Error("the name is taken")

func newRegistry() *service.Service {
	s := service.New("registry")
	Reserve.Handle(s, func(tx *service.Tx, name string) (time.Time, error) {
		if owner, ok := owners.Get(tx, name); ok && owner != tx.Caller() {
			return time.Time{}, ErrTaken
		}
		owners.Set(tx, name, tx.Caller())
		expiry.Set(tx, name, time.Hour)
		return tx.Now().Add(time.Hour), nil
	})
	expiry.Handle(s, func(tx *service.Tx, name string) error {
		owners.Delete(tx, name)
		Freed.Emit(tx, name)
		return nil
	})
	Reserved.Handle(s, func(v service.View, _ struct{}) (names []string, _ error) {
		for name := range owners.All(v) {
			if names = append(names, name); len(names) == 100 {
				break
			}
		}
		return names, nil
	})
	Freed.Allow(s, service.Anyone)
	return s
}

// A unit test can run a service on rows in memory, and chooses the caller and the time.
func Example() {
	s, rows := newRegistry(), servicetest.NewRows()
	for _, caller := range [][32]byte{{1}, {2}} {
		call := machine.Call{Op: Reserve.Encode("shop"), Principal: caller, Time: 0}
		until, err := Reserve.Decode(s.Execute(rows, call))
		fmt.Println(until.Format(time.TimeOnly), err)
	}
	list := machine.Call{Op: Reserved.Encode(struct{}{})}
	fmt.Println(Reserved.Decode(s.Execute(rows, list)))
	s.Expire(rows, time.Hour.Milliseconds())
	fmt.Println(Reserved.Decode(s.Execute(rows, list)))
	// Output:
	// 01:00:00 <nil>
	// 00:00:00 the name is taken
	// [shop] <nil>
	// [] <nil>
}

func ExampleService_Since() {
	type Greeting struct {
		Name  string
		Title string `since:"2"`
	}
	greet := service.NewMethod[Greeting, string]("greet")
	s := service.New("greeter")
	greet.Handle(s, func(_ *service.Tx, g Greeting) (string, error) { return "Hi, " + g.Name, nil })
	greet.Handle(s.Since(2), func(_ *service.Tx, g Greeting) (string, error) { return "Hello, " + g.Title + g.Name, nil })

	for version := 1; version <= 2; version++ {
		for _, g := range []Greeting{{Name: "Ada"}, {Name: "Ada", Title: "Dr "}} {
			call := machine.Call{Op: greet.Encode(g), MachineVersion: version}
			text, err := greet.Decode(s.Execute(servicetest.NewRows(), call))
			fmt.Printf("%d: %q, refused: %v\n", version, text, errors.Is(err, service.ErrMalformed))
		}
	}
	// Output:
	// 1: "Hi, Ada", refused: false
	// 1: "", refused: true
	// 2: "Hello, Ada", refused: false
	// 2: "Hello, Dr Ada", refused: false
}

// A struct as the key groups the entries by its first field.
func ExampleMap_From() {
	type Key struct {
		Customer string
		Order    int
	}
	orders := service.NewMap[Key, string]("orders")
	fill := service.NewMethod[struct{}, struct{}]("fill")
	s, rows := service.New("shop"), servicetest.NewRows()
	fill.Handle(s, func(tx *service.Tx, none struct{}) (struct{}, error) {
		orders.Set(tx, Key{"bob", 10}, "tea")
		orders.Set(tx, Key{"bob", 9}, "milk")
		orders.Set(tx, Key{"ada", 11}, "bread")
		orders.Set(tx, Key{"eve", 8}, "salt")
		return none, nil
	})
	s.Execute(rows, machine.Call{Op: fill.Encode(struct{}{})})

	for key, item := range orders.From(service.ViewOf(rows), Key{Customer: "bob"}) {
		if key.Customer != "bob" {
			break
		}
		fmt.Println(key.Order, item)
	}
	// Output:
	// 9 milk
	// 10 tea
}

func ExampleMethod_Call() {
	c, err := client.Open(client.Options{Dir: "registry"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	switch until, err := Reserve.Call(context.Background(), c, "shop"); {
	case err == nil:
		fmt.Println("ours until", until)
	case errors.Is(err, ErrTaken):
		fmt.Println("another client has it")
	case client.Unknown(err):
		fmt.Println("the group was unreachable for a minute, and the name may be ours")
	default:
		fmt.Println("not reserved:", err)
	}
}

// Read the state, and then follow its changes without a gap.
func ExampleTopic_Follow() {
	ctx := context.Background()
	c, err := client.Open(client.Options{Dir: "registry"})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	names, position, err := Reserved.CallWithPosition(ctx, c, struct{}{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("reserved:", names)
	for event, err := range Freed.Follow(ctx, c, position+1) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println("freed:", event.Value)
	}
}
