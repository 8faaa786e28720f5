# make, or make help, lists the targets.
.DEFAULT_GOAL := help
.PHONY: help test scenarios race lint fmt fix simulate examples hosts ci release-check hunt pin tools cover release

MINUTES ?= 60
GOFILES = $(shell git ls-files -co --exclude-standard -- '*.go' ':!:*/testdata/*')
MODULES = $(shell go list -m -f '{{.Dir}}') # of the workspace

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

test: ## run the quick tier of the root module
	go test ./...

scenarios: ## run the quick tier, and then the heavy tests, scenarios and examples
	bash .ci/run 'README: tests'

race: ## run all tests of all modules with the race detector
	for m in $(MODULES); do (cd $$m && go test -race -run . -timeout 30m ./...) || exit 1; done

lint: ## check formatting, go.mod files, the rules of the repository, vet and lint
	bash .ci/run 'format|tidy|rules|vet|lint'

fmt: tools ## format all Go files
	bin/gofumpt -w $(GOFILES)

fix: ## modernize the code with go fix
	for m in $(MODULES); do (cd $$m && go fix ./...) || exit 1; done

simulate: ## run new seeds of the simulator until you interrupt, or for SIMTIME (such as 1h)
	go run ./integration_test/simulation/simulate seeds -for $(or $(SIMTIME),0)

examples: ## run wordcount, also with a killed worker
	go run ./examples/wordcount
	go run ./examples/wordcount -kill 1

hosts: ## test clusters over several hosts (Linux, root, ip and nsenter)
	go test -tags hosts -count=1 ./integration_test/hosts

ci: ## run the landing gate
	bash .ci/run

release-check: ## run the steps that a release of this code still needs (Linux, root)
	bash .ci/run release

hunt: ## search for new bugs for MINUTES (60)
	bash .ci/run hunt $(MINUTES)

pin: ## make cmd/catga, otel and redis require the root module at HEAD, or at REVISION
	@.ci/modules pin $(REVISION)
	@bash .ci/sums

tools: ## build golangci-lint, gofumpt and govulncheck into bin/
	GOWORK=off go -C tools build -o ../bin/ tool

cover: ## measure the coverage of the root module by the tests of the gate
	go test -run . -coverpkg=./... -coverprofile=cover.out ./...
	go tool cover -html=cover.out -o cover.html
	@echo cover.html

release: ## check everything that a tag needs: make release VERSION=v0.1.0
	@bash .ci/release "$(VERSION)"
