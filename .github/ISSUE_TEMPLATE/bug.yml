name: Bug report
description: Something does not work as documented. For vulnerabilities, see SECURITY.md instead.
labels: [bug]
body:
  - type: textarea
    id: behavior
    attributes:
      label: What happened, and what did you expect?
      description: Include the complete error message, and say whether a message was lost, duplicated or reordered.
    validations:
      required: true
  - type: textarea
    id: reproduction
    attributes:
      label: How can we reproduce it?
      description: A short program or a test with package clustertest helps most.
  - type: textarea
    id: environment
    attributes:
      label: Environment
      description: Versions of Catga, Go and nats-server, the operating system, the number of NATS servers, and whether they are embedded.
    validations:
      required: true
  - type: textarea
    id: diagnostics
    attributes:
      label: Logs and the output of catga doctor
      description: Remove credentials and customer data first.
      render: text
