// Package messages is the contract between the services of the shop.
package messages

// Order is what a customer has ordered.
type Order struct {
	ID       string `json:"id"`
	Customer string `json:"customer"`
	Cents    int    `json:"cents"` // the amount without Items
	Items    []Item `json:"items,omitempty"`
}

// Item is an article that the customer has added after placing the order.
type Item struct {
	SKU   string `json:"sku"`
	Cents int    `json:"cents"`
}

// ItemCents returns the price of all items.
func (o Order) ItemCents() (cents int) {
	for _, item := range o.Items {
		cents += item.Cents
	}
	return cents
}

// The events of an order, which the orders service publishes with the ID of the order as their ordering key.
type (
	// OrderPlaced is the first event of every order.
	OrderPlaced Order
	// OrderPaid means that the customer was charged for the order and its items.
	OrderPaid Order
	// OrderRefunded means that the charge was reversed. OrderCanceled follows.
	OrderRefunded Order
	// OrderCanceled is the last event of an order that is not shipped.
	OrderCanceled Order
)

// Kind names the event.
func (OrderPlaced) Kind() string { return "order.placed" }

// Kind names the event.
func (OrderPaid) Kind() string { return "order.paid" }

// Kind names the event.
func (OrderRefunded) Kind() string { return "order.refunded" }

// Kind names the event.
func (OrderCanceled) Kind() string { return "order.canceled" }

// Newsletter asks the webhook sender to deliver a text to one recipient.
type Newsletter struct {
	Recipient string `json:"recipient"`
	Text      string `json:"text"`
}

// Kind names the message.
func (Newsletter) Kind() string { return "webhooks.newsletter" }
