import { mount } from 'svelte'
import './style/tokens.css'
import './style/base.css'
import App from './App.svelte'
import { theme } from './app/theme.svelte'
import { listenToApps } from './upload/shared'
import { loadLanguage } from './words/words'

theme.apply()
listenToApps()
void loadLanguage().then(() => mount(App, { target: document.body }))
