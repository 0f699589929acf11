# Runs each part of a script on a machine of its own. The script lists its parts.
name: Parts

on:
  workflow_call:
    inputs:
      script:
        type: string
        required: true
      minutes:
        description: The time limit of each part
        type: number
        required: true

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  SCRIPT: ${{ inputs.script }}

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: |
          parts=$("$SCRIPT" --list | jq --raw-input --null-input --compact-output '[inputs]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"

  part:
    name: ${{ matrix.part }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    steps:
      - uses: actions/checkout@v6
        with:
          # The tests of upgrades build earlier commits.
          fetch-depth: 0
          persist-credentials: false
      - run: .github/in-container "$SCRIPT" "$PART"
        env:
          PART: ${{ matrix.part }}
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.part }}-${{ github.run_attempt }}
          path: target/ci-logs
          retention-days: 14
