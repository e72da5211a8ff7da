import DefaultTheme from 'vitepress/theme'
import Diagram from './Diagram.vue'
import Sketch from './Sketch.vue'
import './style.css'
import './home.css'

export default {
  extends: DefaultTheme,
  enhanceApp({ app }) {
    app.component('Diagram', Diagram)
    app.component('Sketch', Sketch)
  },
}
