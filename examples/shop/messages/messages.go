// Package messages is the contract between the services of the shop.
package messages

// Order is what a customer has ordered.
type Order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int    `json:"cents"`
}

// The events of an order, which the orders service publishes with the ID of the order as their ordering key.
type (
	// OrderPlaced is the first event of every order.
	OrderPlaced Order
	// OrderPaid means that the payment has arrived in time.
	OrderPaid Order
	// OrderCanceled means that it has not.
	OrderCanceled Order
)

// Kind names the event.
func (OrderPlaced) Kind() string { return "order.placed" }

// Kind names the event.
func (OrderPaid) Kind() string { return "order.paid" }

// Kind names the event.
func (OrderCanceled) Kind() string { return "order.canceled" }

// Newsletter asks the webhook sender to deliver a text to one recipient.
type Newsletter struct {
	Recipient string `json:"recipient"`
	Text      string `json:"text"`
}

// Kind names the message.
func (Newsletter) Kind() string { return "webhooks.newsletter" }
