package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/catga/catga-go/cluster"
)

const spreadName = "sensor.connect"

type reading struct {
	Celsius float64 `json:"celsius"`
	Node    string  `json:"node"`  // the node that has the connection
	Fence   uint64  `json:"fence"` // rises with every new connection
}

type getReading struct{ Sensor string }

func (getReading) Kind() string    { return "reading.get" }
func (getReading) Returns(reading) {}

var errNotConnected = errors.New("the sensor is not connected")

// collector holds the connections that this node owns.
type collector struct {
	node    *cluster.Node
	sensors []string
	latest  sync.Map // the reading of each connected sensor
}

func newCollector(node *cluster.Node, sensors []string) (*collector, error) {
	c := &collector{node: node, sensors: sensors}
	cluster.HandleCall(node, c.answerCall)
	// Every node lists all sensors. Call Set again whenever the inventory changes.
	return c, cluster.Spread(node, spreadName, c.readSensor).Set(sensors)
}

// readSensor runs on one node at a time for each sensor. After an error, it is called again with backoff.
func (c *collector) readSensor(ctx context.Context, sensor string, term cluster.Term) error {
	conn, err := dialSensor(sensor)
	if err != nil {
		return err
	}
	defer conn.Close()
	// The next owner waits until this function has returned, so a cancellation must interrupt the read.
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	defer c.latest.Delete(sensor)
	log.Println("connected to", sensor)
	defer log.Println("disconnected from", sensor)
	for {
		r := reading{Node: c.node.ID(), Fence: term.Fence()}
		if _, err := fmt.Fscanln(conn, &r.Celsius); err != nil {
			return err
		}
		c.latest.Store(sensor, r)
	}
}

func (c *collector) answerCall(_ context.Context, m *cluster.Msg[getReading]) (reading, error) {
	if r, ok := c.latest.Load(m.Body.Sensor); ok {
		return r.(reading), nil
	}
	return reading{}, errNotConnected
}

// fetchReading asks the owner of a sensor. A new owner needs a moment to connect, so it retries until ctx is done.
func (c *collector) fetchReading(ctx context.Context, sensor string) (r reading, err error) {
	for {
		err = errNotConnected
		if owner, ok := c.node.View().Owner(spreadName, sensor); ok {
			r, err = cluster.Call(ctx, c.node, cluster.To(owner.ID), getReading{sensor})
		}
		if err == nil {
			return r, nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-ctx.Done():
			return r, err
		}
	}
}

func (c *collector) newHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /sensors", func(w http.ResponseWriter, _ *http.Request) {
		view := c.node.View()
		for _, sensor := range c.sensors {
			owner, _ := view.Owner(spreadName, sensor)
			fmt.Fprintf(w, "%-8s %s\n", sensor, owner.ID)
		}
	})
	mux.HandleFunc("GET /sensors/{name}", func(w http.ResponseWriter, r *http.Request) {
		sensor := r.PathValue("name")
		if !slices.Contains(c.sensors, sensor) {
			http.NotFound(w, r)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), 15*time.Second)
		defer cancel()
		latest, err := c.fetchReading(ctx, sensor)
		if err != nil {
			log.Printf("cannot read %s: %v", sensor, err)
			http.Error(w, errNotConnected.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(latest) // The client may have disconnected.
	})
	return mux
}
