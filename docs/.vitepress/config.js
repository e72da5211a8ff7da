// The documentation site, which `make docs` builds from the same Markdown that GitHub shows.
import { fileURLToPath } from 'node:url'
import { defineConfig } from 'vitepress'
import { renderDiagrams, repository, rewriteLinks, slugify } from './markdown.js'
import { readSidebar } from './sidebar.js'

const locate = (path) => fileURLToPath(new URL(path, import.meta.url))

export default defineConfig({
  title: 'Rheo',
  description: 'Durable event streams and consumer groups for Go, in the database you already have',
  base: process.env.DOCS_BASE ?? '/',
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  srcDir: '..',
  srcExclude: ['examples', 'bench', 'cmd', 'internal', 'store'].map((dir) => `${dir}/**`),
  rewrites: { 'README.md': 'index.md', 'docs/README.md': 'docs/index.md' },
  markdown: {
    anchor: { slugify },
    config: (md) => md.use(rewriteLinks).use(renderDiagrams),
  },
  vite: {
    build: { chunkSizeWarningLimit: 2000 }, // the search index is large, but loads on demand
    // The pages are outside this directory, so they cannot find its node_modules by themselves.
    resolve: {
      alias: [{ find: /^vue(\/server-renderer)?$/, replacement: locate('node_modules/vue') + '$1' }],
    },
  },
  themeConfig: {
    nav: [
      { text: 'Get started', link: '/docs/guides/quickstart' },
      { text: 'All pages', link: '/docs/' },
      { text: 'Source', link: repository },
    ],
    sidebar: readSidebar(locate('../README.md')),
    outline: [2, 3],
    search: {
      provider: 'local',
      options: {
        detailedView: true,
        miniSearch: {
          searchOptions: {
            combineWith: 'AND',
            // Guides rank above the reference and the design notes.
            boostDocument: (id) => (id.includes('/guides/') ? 2 : 1),
          },
        },
      },
    },
  },
})
