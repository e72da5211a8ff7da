// Mermaid's prebuilt script is copied into the site, and loaded only by pages that have a diagram.
import scriptURL from '@mermaid-js/tiny/dist/mermaid.tiny.js?url'

let loading
let diagrams = 0

function loadMermaid() {
  loading ??= new Promise((resolve, reject) => {
    const script = document.createElement('script')
    script.src = scriptURL
    script.onload = () => resolve(window.mermaid)
    script.onerror = reject
    document.head.append(script)
  })
  return loading
}

// drawDiagram returns a diagram as SVG.
export async function drawDiagram(source, isDark) {
  const mermaid = await loadMermaid()
  mermaid.initialize({ startOnLoad: false, theme: isDark ? 'dark' : 'neutral' })
  diagrams++
  const { svg } = await mermaid.render(`diagram-${diagrams}`, source)
  return svg
}
