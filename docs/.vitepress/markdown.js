// The pages are written for GitHub. These functions make their anchors, links and diagrams work on the site, too.
import { posix } from 'node:path'

export const repository = 'https://github.com/rheo-go/rheo'

// slugify returns the anchor that GitHub gives a heading.
export function slugify(heading) {
  return heading.toLowerCase().replace(/[^\p{L}\d_ -]/gu, '').replaceAll(' ', '-')
}

// rewriteLinks points links to a README at its index page, and links to source files at the repository.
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
  const target = posix.join(posix.dirname(page), href)
  const isPage = /^(docs\/.+|[^/]+)\.md(#|$)/.test(target)
  return isPage ? href.replace('README.md', 'index.md') : `${repository}/blob/main/${target}`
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
