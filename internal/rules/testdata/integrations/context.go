// Package integrations declares the names that the Go blocks about SQL and the dashboard use without showing them.
package integrations

import (
	"database/sql"
	"net/http"

	"github.com/catga/catga-go/cluster"
	"github.com/catga/catga-go/sqltx"
)

type (
	Invoice       struct{}
	OrderPaid     struct{ ID int }
	ParcelPacked  struct{ Order int }
	RenderInvoice struct{ Order int }
)

func (OrderPaid) Kind() string     { return "order.paid" }
func (ParcelPacked) Kind() string  { return "parcel.packed" }
func (RenderInvoice) Kind() string { return "invoice.render" }

var (
	db         *sqltx.DB
	isOperator func(*http.Request) bool
	mux        *http.ServeMux
	node       *cluster.Node
	sqlDB      *sql.DB
	tx         *sql.Tx
)
