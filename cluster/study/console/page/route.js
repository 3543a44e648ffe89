// What the page's URL selects.

/** Whether this is the static site, which has no server and therefore no inspector. */
export const onSite = () => 'world' in globalThis;

/** @returns {string | undefined} The name of the view in the URL fragment, #/NAME. */
export const routeName = () => location.hash.match(/^#\/(\w+)/)?.[1];

/** @returns {boolean} Whether the URL selects a view of the inspector. */
export const inspecting = () => !onSite() && ![undefined, 'overview', 'lessons'].includes(routeName());
