# Builds an image with one static binary that runs as a non-root user. The default program is catga: see README.md.
#   docker build -f deploy/Dockerfile -t registry.example.com/catga .
#   docker build -f deploy/Dockerfile -t registry.example.com/orders --build-arg PROGRAM=./examples/orders .
FROM golang:1.26 AS build
ARG PROGRAM=./cmd/catga
WORKDIR /src
COPY . .
# The image has no time zone database, so timetzdata embeds one for schedules.
RUN CGO_ENABLED=0 go build -trimpath -tags timetzdata -ldflags="-s -w" -o /out/ "$PROGRAM"
RUN mkdir /data

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build /out/ /usr/local/bin/
COPY --from=build --chown=65532:65532 /data /data
ENV PATH=/usr/local/bin
USER 65532:65532
WORKDIR /data
CMD ["catga", "serve"]
