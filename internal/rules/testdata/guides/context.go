// Package guides declares the names that the Go blocks of the guides use without showing them.
package guides

import (
	"context"
	"database/sql"
	"net/http"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/state"
)

type (
	Charge      struct{ Cents int }
	Deposit     struct{ Cents int }
	Export      struct{ Tables []string }
	OrderPaid   struct{ ID int }
	OrderPlaced struct{ ID int }
	Rate        struct {
		Value float64
		Fence uint64
	}
)

func (Charge) Kind() string      { return "card.charge" }
func (Deposit) Kind() string     { return "account.deposit" }
func (Export) Kind() string      { return "data.export" }
func (OrderPaid) Kind() string   { return "order.paid" }
func (OrderPlaced) Kind() string { return "order.placed" }

var (
	db     *sql.DB
	mux    http.Handler
	node   *cluster.Node
	prices map[string]Price
	rates  *state.Store[Rate]
	term   cluster.Term

	errInvalidAddress, errRateLimited error

	deliver           func(context.Context, SendEmail) error
	exportTable       func(context.Context, string) error
	markUndeliverable func(context.Context, string, error) error
	migrate           func(context.Context) error
	resize            func(context.Context, string) error
	runExport         func(context.Context, cluster.Term) error
	sendDueInvoices   func(context.Context, uint64) error
	sendEmail         func(context.Context, *cluster.Msg[SendEmail]) error
)
