# Builds the documentation site, and publishes main to GitHub Pages.
# In the repository's settings, the source for Pages must be "GitHub Actions".
name: Docs
on:
  pull_request:
    paths: ["*.md", "docs/**"]
  push:
    branches: [main]
  workflow_dispatch:
permissions:
  contents: read
concurrency:
  group: docs-${{ github.ref }}
jobs:
  build:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-node@v6
        with:
          node-version: 22
      - run: make docs
        env:
          DOCS_BASE: /${{ github.event.repository.name }}/ # use / on a custom domain
      - uses: actions/upload-pages-artifact@v5
        with:
          path: docs/.vitepress/dist
  publish:
    if: github.ref == 'refs/heads/main'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      pages: write
      id-token: write
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
      - id: pages
        uses: actions/deploy-pages@v5
