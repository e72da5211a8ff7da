name: Bug report
description: Something does not work as documented. For a vulnerability, follow SECURITY.md instead.
labels: [bug]
body:
  - type: textarea
    attributes:
      label: What happened, and what did you expect?
      description: Include the full error message and any log lines from Rheo.
    validations:
      required: true
  - type: textarea
    attributes:
      label: How can we reproduce it?
      description: A failing test or a small program is ideal. Otherwise, describe your group's options and how many processes you run.
    validations:
      required: true
  - type: input
    attributes:
      label: Versions
      description: Which versions of Rheo, Go and your database do you use? Mention any connection pooler, cluster or managed service.
    validations:
      required: true
  - type: textarea
    attributes:
      label: Output of rheo doctor
      description: Remove passwords, host names and personal data first.
      render: text
