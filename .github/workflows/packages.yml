# Builds the packages of a tag, and keeps them as an artifact of the run. Publishes nothing.
name: Packages

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v6
        with:
          # The version of the packages comes from the tags and the number of commits.
          fetch-depth: 0
          persist-credentials: false
      - run: .github/in-container deploy/release
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages
          if-no-files-found: error
