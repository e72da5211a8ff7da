// The documentation site, which `make docs` builds from the same Markdown that GitHub shows.
import { fileURLToPath } from 'node:url'
import { defineConfig } from 'vitepress'
import { renderDiagrams, renderPictures, repository, rewriteLinks, rewrites, slugify } from './markdown.js'
import { readSidebar } from './sidebar.js'

const base = process.env.DOCS_BASE ?? '/'
const locate = (path) => fileURLToPath(new URL(path, import.meta.url))

export default defineConfig({
  title: 'Rheo',
  description: 'Durable event streams and consumer groups for Go, in the database you already have',
  base,
  head: [['link', { rel: 'icon', href: `${base}logo.svg` }]],
  srcDir: '..',
  srcExclude: ['examples', 'bench', 'cmd', 'dist', 'internal', 'store'].map((dir) => `${dir}/**`),
  rewrites,
  markdown: {
    theme: { light: 'github-light', dark: 'github-dark-default' },
    anchor: { slugify },
    config: (md) => md.use(rewriteLinks).use(renderDiagrams).use(renderPictures),
  },
  vite: {
    publicDir: locate('public'),
    build: { chunkSizeWarningLimit: 2000 }, // the search index is large, but loads on demand
    // The pages are outside this directory, so they cannot find its node_modules by themselves.
    resolve: {
      alias: [{ find: /^vue(\/server-renderer)?$/, replacement: locate('node_modules/vue') + '$1' }],
    },
  },
  themeConfig: {
    logo: { src: '/logo.svg', alt: '' },
    footer: { message: 'Rheo is open source, under the MIT licence.' },
    nav: [
      { text: 'Overview', link: '/overview' },
      { text: 'Quick start', link: '/docs/guides/quickstart' },
      { text: 'Manual', link: '/docs/' },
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
