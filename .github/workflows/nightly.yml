name: Nightly

on:
  schedule:
    - cron: "23 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  everything:
    uses: ./.github/workflows/parts.yml
    with:
      script: .ci/everything
      minutes: 300
