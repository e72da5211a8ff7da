// Serves the built site on loopback. `vitepress preview` can't do that, because it always listens on every interface.
import { preview } from 'vite'

const server = await preview({
  appType: 'mpa',
  base: process.env.DOCS_BASE ?? '/',
  preview: { host: '127.0.0.1' },
})
server.printUrls()
