// The pages are written for GitHub. These functions make their anchors, links and diagrams work on the site, too.
import { posix } from 'node:path'

export const repository = 'https://github.com/rheo-go/rheo'

// These files have a different path on the site.
export const rewrites = { 'docs/home.md': 'index.md', 'README.md': 'overview.md', 'docs/README.md': 'docs/index.md' }

// slugify returns the anchor that GitHub gives a heading.
export function slugify(heading) {
  return heading.toLowerCase().replace(/[^\p{L}\d_ -]/gu, '').replaceAll(' ', '-')
}

// rewriteLinks points links to pages at their paths on the site, and links to source files at the repository.
export function rewriteLinks(md) {
  const render = md.renderer.rules.link_open
  md.renderer.rules.link_open = (tokens, i, options, env, self) => {
    tokens[i].attrSet('href', resolveLink(tokens[i].attrGet('href'), env.relativePath))
    return render(tokens, i, options, env, self)
  }
}

function resolveLink(href, page) {
  if (href.startsWith('#') || URL.canParse(href)) {
    return href
  }
  const source = Object.keys(rewrites).find((file) => rewrites[file] === page) ?? page
  const target = posix.join(posix.dirname(source), href)
  const isPage = /^(docs\/.+|[^/]+)\.md(#|$)/.test(target)
  return isPage ? '/' + target.replace(/^[^#]+/, (file) => rewrites[file] ?? file) : `${repository}/blob/main/${target}`
}

const darkPicture = /<source media="\(prefers-color-scheme: dark\)" srcset="([^"]+)">\s*<img ([^>]+)>/g

// renderPictures makes a picture with a dark version follow the site's theme switch instead of the system's setting.
export function renderPictures(md) {
  const render = md.renderer.rules.html_block
  md.renderer.rules.html_block = (...args) =>
    render(...args).replace(darkPicture, (_, darkFile, light) => {
      const dark = light.replace(/src="[^"]+"/, `src="${darkFile}"`)
      return `<img class="light-only" ${light}><img class="dark-only" ${dark}>`
    })
}

// renderDiagrams hands mermaid blocks to the theme's Diagram component.
export function renderDiagrams(md) {
  const render = md.renderer.rules.fence
  md.renderer.rules.fence = (tokens, i, ...rest) => {
    if (tokens[i].info !== 'mermaid') {
      return render(tokens, i, ...rest)
    }
    return `<Diagram source="${encodeURIComponent(tokens[i].content)}" />`
  }
}
