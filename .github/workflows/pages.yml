# Publishes the book, with its experiments and the API reference, on GitHub Pages. Start it by hand
# in the Actions tab, after choosing "GitHub Actions" as the source under Settings > Pages.
name: Publish the book

on:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: pages

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v5
      - name: Rust
        run: rustup toolchain install stable --profile minimal && rustup default stable
      - name: mdBook
        run: cargo install mdbook --version 0.5.4 --locked --debug
      - name: Book
        run: scripts/book.py build --api
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/book

  publish:
    needs: build
    runs-on: ubuntu-latest
    timeout-minutes: 10
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
