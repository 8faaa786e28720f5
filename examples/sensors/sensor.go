package main

import (
	"fmt"
	"math/rand/v2"
	"net"
	"time"
)

// listSensors stands in for an inventory, such as a database or service discovery.
func listSensors() (names []string) {
	for i := range 30 {
		names = append(names, fmt.Sprint("room-", i+1))
	}
	return names
}

// dialSensor stands in for net.Dial. The simulated sensor writes one temperature per line until the connection is closed.
func dialSensor(string) (net.Conn, error) {
	client, sensor := net.Pipe()
	go func() {
		defer sensor.Close()
		for tick := time.Tick(time.Second); ; <-tick {
			if _, err := fmt.Fprintf(sensor, "%.1f\n", 19+3*rand.Float64()); err != nil {
				return
			}
		}
	}()
	return client, nil
}
