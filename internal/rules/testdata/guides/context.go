// Package guides declares the names that the Go blocks of the guides use without showing them.
package guides

import (
	"context"
	"database/sql"
	"net/http"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/embedded"
	"github.com/catga/catga-go/state"
)

type (
	Checkout   struct{ Items []Item }
	Encode     struct{ URL string }
	EncodePart struct {
		URL  string
		Part int
	}
	Item  struct{ SKU string }
	Movie struct {
		URL   string
		Parts int
	}
	Part        struct{}
	Pay         struct{ Order int }
	Payment     struct{ Cents int }
	Receipt     struct{}
	Remind      struct{ Order int }
	Report      struct{}
	Video       struct{}
	Webhook     struct{ URL string }
	Deposit     struct{ Cents int }
	OrderPaid   struct{ ID int }
	OrderPlaced struct{ ID int }
)

func (Checkout) Kind() string    { return "checkout" }
func (Encode) Kind() string      { return "encode" }
func (EncodePart) Kind() string  { return "encodepart" }
func (Movie) Kind() string       { return "movie" }
func (Pay) Kind() string         { return "pay" }
func (Remind) Kind() string      { return "remind" }
func (Report) Kind() string      { return "report" }
func (Webhook) Kind() string     { return "webhook" }
func (Deposit) Kind() string     { return "account.deposit" }
func (OrderPaid) Kind() string   { return "order.paid" }
func (OrderPlaced) Kind() string { return "order.placed" }

var (
	db                 *sql.DB
	deadline           time.Time
	id, requestID, url string
	stock              interface {
		Reserve(context.Context, string, []Item) error
		Release(context.Context, string) error
	}
	mux    http.Handler
	node   *cluster.Node
	prices map[string]Price

	cfg        embedded.Config
	yourServer nats.InProcessConnProvider

	errInvalidAddress, errRateLimited error

	deliver                  func(context.Context, SendEmail) error
	buildReport              func(context.Context, time.Time) error
	charge                   func(context.Context, string) (Receipt, error)
	chargeCard, chargeWallet func(context.Context) (Receipt, error)
	deliverWebhook, render   func(context.Context, *cluster.Msg[Webhook]) error
	encode                   func(context.Context, string) (Video, error)
	ship                     func(context.Context, string, Payment) (string, error)
	resize                   func(context.Context, string) error
	scrapeUntilCanceled      func(context.Context, string) error
	runExport                func(context.Context, cluster.Term) error
	sendDueInvoices          func(context.Context, uint64) error
	sendEmail                func(context.Context, *cluster.Msg[SendEmail]) error
)

type Basket struct {
	Items    []Item
	Deadline time.Time
}

func (Basket) Kind() string { return "basket" }

var (
	orderAll      func(context.Context, []Item) error
	refundPayment func(context.Context, string) error
)

type Revoke struct{ Session string }

func (Revoke) Kind() string { return "session.revoke" }

var (
	accounts                *state.Store[int]
	owners, seats, sessions *state.Store[string]
)
