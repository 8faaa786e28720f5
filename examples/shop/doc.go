// Package shop is an example of three services that cooperate through events, workflows and lanes. See README.md. The
// programs are in the subdirectories, and this package only holds the tests that run them together.
package shop
